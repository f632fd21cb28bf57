package source

// secrets are the files of a tree that no site shows, and so not their content under another name either: what a link leads to.
type secrets struct {
	usual sieve // the rules of every site
	all   sieve // with those of the tree's ignore file, which can take them back
}

func newSecrets(own ignores) secrets {
	return secrets{unpublished.sieve(), unpublished.and(own).sieve()}
}

// has reports whether a path in the tree is one of them, or a folder of them.
func (s secrets) has(name string, dir bool) bool {
	return isProjectFile(name, "") || s.usual.leaveOut(name, dir) && s.all.leaveOut(name, dir)
}

// isSettings reports whether a link at this path in the tree makes what it leads to a project file.
func isSettings(name string) bool { return isProjectFile(name, "") || name == ProjectFileShort }
