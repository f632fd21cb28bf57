package source

import (
	"io/fs"
	"path"
	"slices"
	"strings"

	"kontiki/errs"
)

// Listing is a folder on another machine, as a browser tells of it. Nothing of it can be read here but the texts that come along.
type Listing struct {
	Name  string            // of the folder, for messages
	Files []File            // by path below the folder, with their sizes
	Texts map[string][]byte // of the files that say what is deployed, and how, by path: the beginnings of index.html and package.json are enough
}

// Chosen is what of a Listing is deployed.
type Chosen struct {
	Files      []File // sorted by path
	Dockerfile string // its path when an image is built of them, "" for none
	Warnings   []string
}

// Choose finds what List and ListContext would give for the folder, and refuses what they refuse. dockerfile and output are as the project
// file names them, "" for the usual.
func (l Listing) Choose(dockerfile, output string) (Chosen, error) {
	rules, err := parseIgnores(l.Texts[ignoreFile])
	if err != nil {
		return Chosen{}, err
	}
	var out Chosen
	var context *dockerignore
	if output != "" {
		rules = rules.without(output)
	} else if out.Dockerfile = l.dockerfile(rules, dockerfile); out.Dockerfile != "" {
		if context, err = newDockerignore(out.Dockerfile, l.text); err != nil {
			return Chosen{}, err
		}
	}
	bytes, sieve, names := int64(0), rules.sieve(), newTree(len(l.Files)*maxDepth)
	for _, f := range l.Files {
		if f.Path == ignoreFile || context == nil && inGit(f.Path) || sieve.leaveOut(f.Path, false) || context.excludes(f.Path) {
			continue
		}
		reason := checkName(f.Path)
		if reason == nil {
			reason = names.add(f.Path, false)
		}
		if reason != nil {
			return Chosen{}, cannotPack(f.Path, reason)
		}
		f.Mode = 0o644
		out.Files, bytes = append(out.Files, f), bytes+max(f.Size, 0)
	}
	if err := overLimits(l.Name, len(out.Files), bytes); err != nil {
		return Chosen{}, err
	}
	if len(out.Files) == 0 {
		return Chosen{}, errs.New(errs.Invalid, "there is nothing to deploy in %s", l.Name).WithHint("give the folder that holds index.html or a Dockerfile")
	}
	sortFiles(out.Files)
	if out.Dockerfile == "" {
		out.Warnings = surveyFiles(out.Files, func(name string) []byte { return l.Texts[name] }).Warnings(dockerfile, output)
	}
	return out, nil
}

// ProjectFile gives the text of the folder's project file and its name; nil when it has none.
func (l Listing) ProjectFile() (text []byte, name string) {
	for _, name := range []string{ProjectFile, ProjectFileShort} {
		if text, there := l.Texts[name]; there {
			return text, name
		}
	}
	return nil, ProjectFile
}

func (l Listing) dockerfile(rules ignores, named string) string {
	for _, name := range dockerfiles(named) {
		if !rules.leaveOut(name, false) && slices.ContainsFunc(l.Files, func(f File) bool { return f.Path == name }) {
			return name
		}
	}
	return ""
}

// text is os.ReadFile for the files that came along.
func (l Listing) text(name string) ([]byte, error) {
	if text, there := l.Texts[name]; there {
		return text, nil
	}
	return nil, fs.ErrNotExist
}

// inGit reports whether a path is that of a repository's own data.
func inGit(name string) bool {
	return path.Base(name) == ".git" || strings.HasPrefix(name, ".git/") || strings.Contains(name, "/.git/")
}
