package config

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"kontiki/fsm"
	"kontiki/internal/secret"
)

// words reads a list, or a string that is split as a shell would.
func words(put func(*Project, []string)) func(*decoder, *item) error {
	return func(d *decoder, it *item) error {
		all, err := d.words(it)
		if err == nil {
			put(d.p, all)
		}
		return err
	}
}

func (d *decoder) words(it *item) ([]string, error) {
	all, err := d.all(it)
	if err == nil && it.form == scalar {
		return parseWords(all[0])
	}
	return all, err
}

// command is like words for a command that a container runs.
func command(put func(*Project, []string)) func(*decoder, *item) error {
	return func(d *decoder, it *item) error {
		read := func(d *decoder) ([]string, error) { return d.words(it) }
		all, err := read(d)
		if hidden, found := d.references(read); err != nil && len(found) > 0 && it.form == scalar {
			if _, err := d.all(it); err != nil {
				return err
			}
			if hidden == nil {
				_, err = d.words(&item{form: scalar, line: it.line, text: strings.ReplaceAll(it.text, "${", "$${")}) // quotes no secret
				return err
			}
			for _, word := range hidden { // only a secret looks like shell syntax
				all, err = append(all, fsm.ExpandPrivate(word, found)), nil
			}
		}
		if err == nil {
			put(d.p, d.withoutSecrets(all, read))
		}
		return err
	}
}

// script reads a shell command that becomes part of a generated Dockerfile, where it cannot be encrypted. Its secrets become variables
// of the deployment, provided that the shell expands them to what it would have read.
func script(put func(*Project, string)) func(*decoder, *item) error {
	return func(d *decoder, it *item) error {
		text, err := d.scalar(it)
		if err != nil {
			return err
		}
		hidden, found := d.references(func(d *decoder) ([]string, error) { return d.all(it) })
		values := strings.Join(slices.Collect(maps.Values(found)), "")
		if len(hidden) != 1 || fsm.ExpandPrivate(hidden[0], found) != text || strings.ContainsAny(hidden[0], `'\`) || strings.ContainsAny(values, "$`'\"\\;|<>() \t\n") {
			d.warnOfSecrets(found, "set it with kontiki env set, and write $NAME instead of ${NAME}")
		} else {
			text = hidden[0]
			for key, value := range found {
				name, _ := fsm.CutCommandVariable(key)
				name = fsm.ScriptVariable(name)
				text, d.secrets[name] = strings.ReplaceAll(text, "${"+key+"}", "${"+name+":?}"), value // a pull request's preview lacks it, and must fail
			}
		}
		put(d.p, strings.TrimSpace(text))
		return nil
	}
}

// visible is for a key whose value is never encrypted. It warns if a secret is interpolated into it.
func visible(set func(*decoder, *item) error) func(*decoder, *item) error {
	return func(d *decoder, it *item) error {
		d.warnIfSecret(it)
		return set(d, it)
	}
}

func (d *decoder) warnIfSecret(it *item) {
	_, found := d.references(func(d *decoder) ([]string, error) { return d.all(it) })
	d.warnOfSecrets(found, "only env, commands and build arguments are encrypted")
}

// withoutSecrets returns plain, the result of read, with references to private variables in place of the secrets that were interpolated.
// If that is not possible, it warns and returns plain.
func (d *decoder) withoutSecrets(plain []string, read func(*decoder) ([]string, error)) []string {
	hidden, found := d.references(read)
	switch {
	case len(found) == 0:
	case !slices.EqualFunc(hidden, plain, func(a, b string) bool { return fsm.ExpandPrivate(a, found) == b }):
		d.warnOfSecrets(found, "it is split into several arguments, so use one variable for each")
	case d.CanEncrypt != nil && !d.CanEncrypt():
		d.warnOfSecrets(found, "to encrypt it, finish upgrading the cluster and deploy again")
	default:
		maps.Copy(d.secrets, found)
		return hidden
	}
	return plain
}

// references calls read with references in place of the variables that look like secrets, and also returns their values.
func (d *decoder) references(read func(*decoder) ([]string, error)) (hidden []string, found map[string]string) {
	if d.flag || d.Lookup == nil {
		return nil, nil
	}
	found = map[string]string{}
	hiding := *d
	hiding.Lookup = func(name string) (string, bool) {
		value, set := d.Lookup(name)
		_, err := strconv.ParseBool(value) // a boolean, as in AUTH_ENABLED, is not a secret
		if value == "" || err == nil || !secret.SensitiveName(name) && !secret.HasCredentials(value) {
			return value, set
		}
		found[fsm.CommandVariable(name)] = value
		return "\ue000" + fsm.CommandVariable(name) + "\ue001", true // read would reject ${ as shell syntax
	}
	hidden, _ = read(&hiding) // after an error, hidden differs from the plain result
	for i, word := range hidden {
		hidden[i] = strings.NewReplacer("\ue000", "${", "\ue001", "}").Replace(word)
	}
	return hidden, found
}

func (d *decoder) warnOfSecrets(found map[string]string, fix string) {
	for _, key := range slices.Sorted(maps.Keys(found)) {
		name, _ := fsm.CutCommandVariable(key)
		d.warn(fmt.Sprintf("the value of ${%s} is stored unencrypted, where viewers can read it; %s", name, fix))
	}
}
