package source

import "path"

// TopFiles returns the files at the top of the tree that are neither ignored nor secret, whether or not they are in the
// site's directory. Each file can be added to the site's manifest, because its From field names the archive entry with
// its content.
func (s Survey) TopFiles() (files []File) {
	tree := s.publication(s.Root, "")
	add := func(name string, f File) {
		if rel, ok := tree.file(name); ok && path.Dir(rel) == "." && tree.isPublishable(f) {
			files = append(files, f.named(rel))
		}
	}
	for name, f := range s.files {
		if path.Dir(name) == path.Clean(s.Root) {
			add(name, f)
		}
	}
	for name := range s.links.to {
		if f, ok := s.links.file(name); ok {
			add(name, f)
		}
	}
	sortFiles(files)
	return files
}
