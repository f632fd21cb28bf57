package compose

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/secret"
)

// FileVariable returns the name of the variable that stands in for a file of Inputs.Secret. A client sends such files as variables, so
// that they are sealed instead of being stored in the source archive.
func FileVariable(name string) string { return fsm.SentFileVariable(fileID(name)) }

// SourceFileVariable is like FileVariable, for a file whose content a node has moved from the source archive into an
// encrypted variable; see fsm.SealedSource.
func SourceFileVariable(name string) string { return fsm.SourceFileVariable(fileID(name)) }

// UnencryptedWarning returns the warning for a file of Inputs.Secret that cannot be sealed.
func UnencryptedWarning(name string) string {
	return name + " is stored unencrypted, because it is in a build context or a mounted folder; add it to .dockerignore if the build does not need it"
}

// NoOwnFile returns the error for an env file or secret that a promoted source requires, and that the project lacks.
func NoOwnFile(name string) error {
	return errs.New(errs.Invalid, "this project has no %s of its own, and that of the promoted project is not used", name).
		WithHint("use variables instead, or deploy a folder with this project's file once, using the CLI")
}

func fileID(name string) string { return strings.ReplaceAll(uniqueName(name), "-", "_") }

// collectSecret adds the file named by entry[key] to Inputs.Secret, where entry is a secret or an env_file entry. This
// ensures that the file is encrypted even if no enabled service uses it. Files that cannot be encrypted, or that a
// client would not upload, are silently skipped; readSecret reports an error if a service uses one.
func (l *loader) collectSecret(entry any, key string) {
	fields, _ := entry.(map[string]any)
	name, _ := fields[key].(string)
	name = path.Clean(name)
	_, sealed := l.Variables[SourceFileVariable(name)]
	_, known := l.app.SecretFiles[name]
	if sealed || known || len(l.app.SecretFiles) >= maxFiles || !inTree(name) || l.Partial && l.tree.GitIgnored(name, false) {
		return
	}
	if info, err := fs.Stat(l.tree, name); err != nil || info.Size() > MaxSealedFile {
		return
	}
	if content, err := readRegular(l.tree, name, MaxSealedFile); err == nil {
		l.app.Inputs.Secret = append(l.app.Inputs.Secret, name)
		put(&l.app.SecretFiles, name, string(content))
	}
}

// sealer returns a function that removes secrets from the text of a key, so that the text can be stored unencrypted. It
// replaces each sensitive value that was interpolated there with a reference to a private variable, which the node
// expands later.
func (s *service) sealer(at origin) func(text string) string {
	values := map[string]string{} // secret values, keyed by private variable name
	for _, name := range sortedSet(slices.Clone(at.variables)) {
		for i, value := range s.used[name] {
			key := fsm.PrivateVariable(name)
			if i > 0 {
				key += ".other" + strconv.Itoa(i)
			}
			if value != "" && secret.Sensitive(name, value) {
				addFragments(values, key, value)
			}
		}
	}
	keys := slices.Sorted(maps.Keys(values))
	slices.SortStableFunc(keys, func(a, b string) int { return len(values[b]) - len(values[a]) }) // the longest match wins
	var pairs []string
	for _, key := range keys {
		pairs = append(pairs, values[key], "${"+key+"}")
	}
	replacer := strings.NewReplacer(pairs...)
	return func(text string) string {
		text = replacer.Replace(text)
		for rest := range strings.SplitSeq(text, "${") {
			if key, _, _ := strings.Cut(rest, "}"); values[key] != "" {
				s.out.Env[key] = values[key]
			}
		}
		return text
	}
}

// noteUse records that a variable was interpolated with a value. The most recent value comes first.
func (l *loader) noteUse(name, value string) {
	l.used[name] = slices.Insert(slices.DeleteFunc(l.used[name], func(old string) bool { return old == value }), 0, value)
}

// addFragments adds a secret to values, and the parts that may remain of it when a command is split into arguments: its words, each
// also up to a shell operator, where the splitting stops.
func addFragments(values map[string]string, key, value string) {
	values[key] = value
	for i, word := range strings.FieldsFunc(value, func(r rune) bool { return strings.ContainsRune(" \t\r\n'\"\\", r) }) {
		if word != value {
			values[key+"."+strconv.Itoa(i)] = word
		}
		if end := strings.IndexAny(word, ";&|<>"); end > 0 {
			values[key+".cut"+strconv.Itoa(i)] = word[:end]
		}
	}
}

func (s *service) sealAll(words []string, at origin) (out []string) {
	seal := s.sealer(at)
	for _, word := range words {
		out = append(out, seal(word))
	}
	return out
}

// visibleKeys are the keys of a service whose values are stored unencrypted and cannot be sealed.
var visibleKeys = []string{"image", "user", "group_add", "working_dir", "hostname", "container_name", "extra_hosts", "networks", "links", "sysctls",
	"devices", "tmpfs", "security_opt", "dns", "deploy", extension}

// hideSecrets rejects secret values in settings that are stored unencrypted and returned by the API.
func (s *service) hideSecrets() {
	for _, key := range visibleKeys {
		s.refuseSecrets(s.at(key))
	}
}

func (l *loader) refuseSecrets(at origin) {
	if i := slices.IndexFunc(at.variables, isSecretName); i >= 0 {
		l.fail(at, `pass the value under "environment" or "secrets" instead, or rename the variable if it is not a secret`, "the variable %s looks like a secret, and would be stored unencrypted if used in this setting", at.variables[i])
	} else if i := slices.IndexFunc(at.variables, mayBeSecretName); i >= 0 {
		l.warn(at, "the value of ${%s} is stored unencrypted, where viewers can read it", at.variables[i])
	}
}

// files mounts the service's configs and secrets.
func (s *service) files() {
	for _, ref := range s.in.Configs {
		content := s.content("configs", ref.Source, types.FileObjectConfig(s.project.Configs[ref.Source]))
		s.mountReference("configs", types.FileReferenceConfig(ref), "/", content)
	}
	for _, ref := range s.in.Secrets {
		content := s.content("secrets", ref.Source, types.FileObjectConfig(s.project.Secrets[ref.Source]))
		s.mountReference("secrets", types.FileReferenceConfig(ref), "/run/secrets", content)
	}
	// The engine's own file would end with a NUL byte; see networks.useHostname.
	if m := (fsm.Mount{Target: "/etc/hostname", ReadOnly: true}); s.compose.UseHostname && !slices.ContainsFunc(s.compose.Mounts, func(o fsm.Mount) bool { return o.Target == m.Target }) {
		s.mountContent(m, s.in.Hostname+"\n", s.at("hostname"))
	}
}

func (s *service) mountReference(key string, ref types.FileReferenceConfig, dir, content string) {
	m := fsm.Mount{Target: path.Clean(cmp.Or(ref.Target, ref.Source)), ReadOnly: true}
	if !path.IsAbs(m.Target) {
		m.Target = path.Join(dir, m.Target)
	}
	if ref.Mode != nil {
		m.Mode = uint32(*ref.Mode)
	}
	uid, errUID := strconv.Atoi(cmp.Or(ref.UID, "0"))
	gid, errGID := strconv.Atoi(cmp.Or(ref.GID, "0"))
	if errUID != nil || errGID != nil {
		s.fail(s.at(key), "use numeric IDs", "invalid uid or gid for %s", ref.Source)
	}
	m.UID, m.GID = uid, gid
	s.mountContent(m, content, s.at(key))
}

// mountContent adds a mount of a file with the given content.
func (s *service) mountContent(m fsm.Mount, content string, at origin) {
	if len(content) > MaxSealedFile {
		s.fail(at, "use a bind mount under volumes instead", "the file for %s is larger than %d KiB", m.Target, MaxSealedFile>>10)
	}
	m.Type, m.Source = fsm.MountVariable, fsm.PrivateVariable(fmt.Sprintf("mount.%d", len(s.compose.Mounts)))
	s.out.Env[m.Source] = content
	s.compose.Mounts = append(s.compose.Mounts, m)
}

// content returns the content of a config or secret.
func (c *converter) content(kind, name string, object types.FileObjectConfig) string {
	at := c.origins.find(keyPath{kind, name})
	variable := object.Environment
	if object.External {
		variable = strings.ReplaceAll(cmp.Or(object.Name, name), "-", "_")
	}
	switch {
	case variable != "":
		variables := c.variables
		if included := c.objectVariables[keyPath{kind, name}.id()]; included != nil {
			variables = included
		}
		value, ok := variables(variable)
		if !ok && !c.Partial {
			c.required[variable] = at
		}
		return value
	case object.File != "":
		read, file := c.readSecret, path.Clean(object.File)
		// In a promotion, the target's variables could select one of the other project's sealed secrets as a config.
		_, sealed := c.Variables[SourceFileVariable(file)]
		if kind == "configs" && !(sealed && len(c.origins[keyPath{kind, name, "file"}.id()].variables) > 0) {
			read = c.readSealed
		}
		content, _ := read(at, file) // the error is already in the list of problems
		return string(content)
	}
	return object.Content
}

// VariableNames returns the sorted names of the variables in the service's environment.
func (s Service) VariableNames() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.Env)), isPrivate)
}

func isPrivate(variable string) bool { return strings.HasPrefix(variable, fsm.PrivateVariable("")) }
