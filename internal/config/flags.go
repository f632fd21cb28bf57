package config

import (
	"errors"
	"strings"

	"kontiki/errs"
)

// Flag is the command-line flag for a key of the project file.
type Flag struct {
	Name  string
	Short string // one letter, "" for none
	Form  FlagForm
	Help  string // help text, with the name of the value in backquotes

	set func(d *decoder, it *item) error
}

// FlagForm is the type of a flag's value.
type FlagForm int

// The flag types. Package cmd parses Variables, because it also accepts them as arguments.
const (
	Text      FlagForm = iota
	Number             // an integer
	Duration           // a duration such as 1m30s
	Switch             // true when it has no value
	List               // separated by commas, repeatable
	Variables          // repeatable
)

// Flags returns the flags of the keys whose paths begin with prefix, such as "git.".
func Flags(prefix string) []Flag { return flags(projectKeys, "", prefix) }

func flags(keys []key, above, prefix string) (all []Flag) {
	for _, k := range keys {
		path := join(above, k.name)
		if k.flag.Name != "" && strings.HasPrefix(path, prefix) {
			k.flag.set = k.set
			all = append(all, k.flag)
		}
		all = append(all, flags(k.keys, path, prefix)...)
	}
	return all
}

// Put applies the flag's value to p. A List flag takes any number of values, and other flags take one. Errors have code
// Invalid.
func (f Flag) Put(p *Project, texts ...string) error {
	it := &item{form: list}
	for _, text := range texts {
		it.items = append(it.items, &item{form: scalar, text: text})
	}
	if f.Form != List {
		it = it.items[0]
	}
	err := f.set(&decoder{p: p, flag: true}, it)
	p.Spec.Normalize()
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return invalid(e.Hint, "--%s: %s", f.Name, e.Message)
	}
	return err
}
