package source

// secrets matches the files that a site must never serve, not even under another name through a link.
type secrets struct {
	usual ignoreMatcher // the default rules
	all   ignoreMatcher // the default rules plus the tree's ignore file, which can override them
}

func newSecrets(own ignores) secrets {
	return secrets{defaultIgnores.ignoreMatcher(), defaultIgnores.and(own).ignoreMatcher()}
}

// has reports whether a path in the tree is a secret file or folder.
func (s secrets) has(name string, dir bool) bool {
	return isProjectFile(name, "") || s.usual.isIgnored(name, dir) && s.all.isIgnored(name, dir)
}

// isSettings reports whether name is a project file. If a project file is a link, its target must be withheld from the
// site too.
func isSettings(name string) bool { return isProjectFile(name, "") || name == ProjectFileShort }
