package source

import "strings"

// publication decides which files of an archive belong to its site.
type publication struct {
	root     string // the site's root directory
	tree     string // the root that ignore rules are relative to
	secrets  secrets
	withheld map[string]bool // entries that hold the content of a secret file, under any name
}

func (s Survey) publication(root, output string) publication {
	own := s.ignores
	if dir, _ := under(s.Root, root); output != "" && dir != s.Root {
		own = own.without(dir)
	}
	p := publication{root: root, tree: s.Root, secrets: newSecrets(own), withheld: map[string]bool{}}
	for name, f := range s.files {
		inTree, _ := under(s.Root, name)
		if f.Size > 0 && p.secrets.has(inTree, false) {
			p.withheld[f.content()] = true
		}
		if f.Origin != "" && isSettings(inTree) {
			p.withheld[f.Origin] = true
		}
	}
	for name := range s.links.to {
		if inTree, ok := under(s.Root, name); ok && isSettings(inTree) {
			if f, there := s.links.file(name); there {
				p.withheld[f.content()] = true
			}
		}
	}
	return p
}

// isPublishable reports whether a file's content may be published.
func (p publication) isPublishable(f File) bool {
	origin, _ := under(p.tree, f.Origin)
	return !p.withheld[f.content()] && (f.Origin == "" || !p.withheld[f.Origin] && !p.secrets.has(origin, false))
}

// file reports whether a file is published, and its path in the site.
func (p publication) file(name string) (string, bool) {
	rel, ok := under(p.root, name)
	return rel, ok && !isProjectFile(name, p.tree) && !p.excludes(name, false)
}

// folder reports whether something in a folder may be published.
func (p publication) folder(name string) bool {
	if strings.HasPrefix(p.root+"/", name+"/") {
		return true
	}
	_, ok := under(p.root, name)
	return ok && !p.excludes(name, true)
}

// excludes reports whether the ignore rules exclude a path. The rules are relative to the tree's root, which need not
// contain the output directory.
func (p publication) excludes(name string, dir bool) bool {
	inTree, _ := under(p.tree, name)
	return p.secrets.all.isIgnored(inTree, dir)
}
