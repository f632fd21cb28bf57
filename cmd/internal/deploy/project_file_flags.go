package deploy

import (
	"cmp"
	"os"
	"path/filepath"

	"github.com/spf13/pflag"

	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/internal/config"
)

// addFieldFlags adds a flag for each project file key under prefix. Unset flags fall back to the file, then to the
// defaults.
func addFieldFlags(f *pflag.FlagSet, prefix string) {
	for _, flag := range config.Flags(prefix) {
		switch flag.Form {
		case config.Number:
			f.IntP(flag.Name, flag.Short, 0, flag.Help)
		case config.Duration:
			f.DurationP(flag.Name, flag.Short, 0, flag.Help)
		case config.Switch:
			f.BoolP(flag.Name, flag.Short, false, flag.Help)
		case config.List:
			f.StringSliceP(flag.Name, flag.Short, nil, flag.Help)
		case config.Variables:
			f.StringArrayP(flag.Name, flag.Short, nil, flag.Help)
		default:
			f.StringP(flag.Name, flag.Short, "", flag.Help)
		}
	}
}

// applyFieldFlags applies the flags from addFieldFlags to p, except for variables.
func applyFieldFlags(f *pflag.FlagSet, prefix string, p *config.Project) error {
	for _, flag := range config.Flags(prefix) {
		if !f.Changed(flag.Name) || flag.Form == config.Variables {
			continue
		}
		if err := flag.Put(p, flagStrings(f, flag.Name)...); err != nil {
			return cli.ConfigError(err)
		}
	}
	return nil
}

// flagStrings returns the values of a flag as strings.
func flagStrings(f *pflag.FlagSet, name string) []string {
	v := f.Lookup(name).Value
	if all, several := v.(pflag.SliceValue); several {
		return all.GetSlice()
	}
	return []string{v.String()}
}

// relativeTo converts an absolute path inside root to a relative one. It returns any other path unchanged.
func relativeTo(root, file string) string {
	if !filepath.IsAbs(file) {
		return file
	}
	// Either path may lead to the folder through a symbolic link, so compare the folders instead of their names.
	want, err := os.Stat(root)
	for dir := filepath.Dir(file); err == nil; dir = filepath.Dir(dir) {
		if got, err := os.Stat(dir); err == nil && os.SameFile(got, want) {
			if relative, err := filepath.Rel(dir, file); err == nil {
				return filepath.ToSlash(relative)
			}
		}
		if dir == filepath.Dir(dir) {
			break
		}
	}
	return file
}

// applyDeployFlags applies the flags, including variables, over the project file and validates the result.
// root is the path of a local source, or "".
func applyDeployFlags(a *cli.App, f *pflag.FlagSet, root string, p *config.Project) error {
	if err := applyFieldFlags(f, "", p); err != nil {
		return err
	}
	if p.Spec.Compose != nil && root != "" {
		for i, file := range p.Spec.Compose.Files {
			p.Spec.Compose.Files[i] = relativeTo(root, file)
		}
	}
	if p.Spec.Env == nil {
		p.Spec.Env = map[string]string{}
	}
	if err := addVariables(a, p.Spec.Env, flagStrings(f, "env"), flagStrings(f, "env-file")); err != nil {
		return err
	}
	if err := p.Spec.WithDefaults().Validate(); err != nil {
		e := errs.From(err)
		return cli.Usage(cmp.Or(e.Hint, "kontiki deploy --help"), "%s", e.Message)
	}
	return nil
}
