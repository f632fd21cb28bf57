package source

import (
	"io/fs"
	"path"
	"slices"
	"strings"

	"kontiki/errs"
)

// Listing describes a folder on another machine, as reported by a browser. Only the contents in Texts are available.
type Listing struct {
	Name  string            // folder name for error messages
	Files []File            // by path below the folder, with their sizes
	Texts map[string][]byte // contents of the configuration and ignore files, by path; for index.html and package.json the beginning is enough
}

// Chosen is the part of a Listing that will be deployed.
type Chosen struct {
	Files      []File // sorted by path
	Dockerfile string // path of the Dockerfile, or "" if no image is built
	Warnings   []string
}

// Choose selects the files that List or ListContext would return for the folder, and applies the same checks.
// dockerfile and output come from the project file; "" means the default.
func (l Listing) Choose(dockerfile, output string) (Chosen, error) {
	return l.choose(dockerfile, output, false)
}

// ChooseCompose selects the files of a Compose application: all files except those in .git and those that
// .kontikiignore excludes.
func (l Listing) ChooseCompose() (Chosen, error) { return l.choose("", "", true) }

func (l Listing) choose(dockerfile, output string, compose bool) (Chosen, error) {
	rules, err := parseIgnores(l.Texts[ignoreFile])
	if err != nil {
		return Chosen{}, err
	}
	var out Chosen
	var context *dockerignore
	if output != "" {
		rules = rules.without(output)
	} else if !compose {
		out.Dockerfile = l.dockerfile(rules, dockerfile)
	}
	if out.Dockerfile != "" {
		if context, err = newDockerignore(out.Dockerfile, l.text); err != nil {
			return Chosen{}, err
		}
	}
	bytes, sieve, names := int64(0), rules.ignoreMatcher(), newTree(len(l.Files)*maxDepth)
	for _, f := range l.Files {
		if f.Path == ignoreFile || context == nil && inGit(f.Path) || sieve.isIgnored(f.Path, false) || context.excludes(f.Path) {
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
		return Chosen{}, errs.New(errs.Invalid, "there is nothing to deploy in %s", l.Name).WithHint("choose the folder that contains index.html or a Dockerfile")
	}
	sortFiles(out.Files)
	if compose {
		return out, nil
	}
	kind := KindImage
	if out.Dockerfile == "" {
		survey := surveyFiles(out.Files, func(name string) []byte { return l.Texts[name] })
		out.Warnings = survey.Warnings(dockerfile, output)
		kind, _ = survey.Decide(dockerfile, output) // Warnings has already reported any error
	}
	has := func(name string) bool {
		return slices.ContainsFunc(l.Files, func(f File) bool { return f.Path == name })
	}
	if unused := UnusedCompose(FindCompose(has)); unused != "" && kind != KindCompose {
		out.Warnings = append(out.Warnings, unused)
	}
	return out, nil
}

// OmitGitIgnored removes the git-ignored files that are inside one of the folders, except for the project file and the needed
// paths. It warns of them, because a listing does not show which of them Git tracks.
func (l Listing) OmitGitIgnored(chosen *Chosen, folders, needed []string) {
	_, project := l.ProjectFile()
	rules := newGitIgnores(l.text)
	var omitted []string
	chosen.Files = slices.DeleteFunc(chosen.Files, func(f File) bool {
		inFolder := slices.ContainsFunc(folders, func(dir string) bool { return isAncestor(dir, f.Path) })
		if !inFolder || path.Base(f.Path) == gitignoreFile || f.Path == project || slices.Contains(needed, f.Path) || !rules.GitIgnored(f.Path, false) {
			return false
		}
		name := f.Path
		for dir := path.Dir(name); rules.GitIgnored(dir, true); dir = path.Dir(dir) {
			name = dir + "/"
		}
		omitted = append(omitted, name)
		return true
	})
	if len(omitted) > 0 {
		chosen.Warnings = append(chosen.Warnings, "git-ignored files are not uploaded: "+errs.ClipTo(strings.Join(slices.Compact(omitted), ", "), 300)+
			". If Git tracks some of them, use kontiki deploy or an archive")
	}
}

// ProjectFile returns the content and name of the folder's project file. text is nil if there is none.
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
		if !rules.isIgnored(name, false) && slices.ContainsFunc(l.Files, func(f File) bool { return f.Path == name }) {
			return name
		}
	}
	return ""
}

// text is os.ReadFile for the files in Texts.
func (l Listing) text(name string) ([]byte, error) {
	if text, there := l.Texts[name]; there {
		return text, nil
	}
	return nil, fs.ErrNotExist
}

// inGit reports whether a path is, or is inside, a .git directory.
func inGit(name string) bool {
	return path.Base(name) == ".git" || strings.HasPrefix(name, ".git/") || strings.Contains(name, "/.git/")
}
