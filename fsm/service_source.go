package fsm

import (
	"maps"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// sourceFilePrefix starts the names of a parent's variables that hold files of its source; see SealedSource.
const sourceFilePrefix = privatePrefix + "source."

// SourceFileVariable returns the key in a parent's Spec.Env for a file of SealedSource. id may contain only characters that
// are valid in a variable's name.
func SourceFileVariable(id string) string { return sourceFilePrefix + id }

// sentFilePrefix is the name prefix of variables that hold files uploaded separately from the source archive.
const sentFilePrefix = privatePrefix + "file."

// SentFileVariable is like SourceFileVariable for a file that was uploaded separately from the source archive. Unlike a
// source file, it can be inherited by a deployment of a different source.
func SentFileVariable(id string) string { return sentFilePrefix + id }

// IsSourceFile reports whether a variable holds a file of its deployment's source. Such a variable belongs to that source,
// and is never inherited by a deployment of another source.
func IsSourceFile(variable string) bool { return strings.HasPrefix(variable, sourceFilePrefix) }

// SealedSource replaces a parent's source archive with a copy in which the env files, configs and secrets are empty. The
// original archive is then garbage collected.
type SealedSource struct {
	Digest string            `cbor:"digest"`
	Size   int64             `cbor:"size"`
	Format string            `cbor:"format"`
	Files  map[string]Sealed `cbor:"files"` // the content of the emptied files, by SourceFileVariable
}

func (r SealedSource) check() error {
	valid := ValidDigest(r.Digest) && r.Size >= 0 && r.Format != "" && len(r.Format) <= 32
	for name := range r.Files {
		valid = valid && IsSourceFile(name)
	}
	if !valid {
		return errs.New(errs.BadCommand, "invalid encrypted source %q", clip(r.Digest))
	}
	return nil
}

// sealSource replaces the source archive of d. r may be nil.
func (t *tx) sealSource(d *Deployment, r *SealedSource) error {
	if r == nil {
		return nil
	}
	env := envOver(d.Spec.Env, r.Files)
	if err := checkEnv(env, t.level()); err != nil {
		return err
	}
	t.retireBlobs(d)
	d.Spec.Env, d.Source.Digest, d.Source.Size, d.Source.Format = env, r.Digest, r.Size, r.Format
	return nil
}

// withSourceFiles returns env with its source files replaced by those of the deployment from. It also adds the files
// that were uploaded separately for that deployment, and the secrets of its commands that env lacks.
func (s *State) withSourceFiles(env map[string]Sealed, from *Deployment) map[string]Sealed {
	files := maps.Clone(from.Spec.Env)
	maps.DeleteFunc(files, func(name string, _ Sealed) bool {
		sent := strings.HasPrefix(name, sentFilePrefix) && from.SetBy[EnvKey(name)] != SetByInheritance
		_, current := env[name]
		ofCommand := strings.HasPrefix(name, commandPrefix) || strings.HasPrefix(name, ScriptVariable(""))
		return !sent && !IsSourceFile(name) && (current || !ofCommand || !s.Has(feature.CommandSecrets))
	})
	maps.DeleteFunc(env, func(name string, _ Sealed) bool { return IsSourceFile(name) })
	return envOver(env, files)
}
