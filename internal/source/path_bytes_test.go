package source

import (
	"io/fs"
	"strings"
	"testing"

	"kontiki/errs"
)

func TestTotalPathLengthIsLimitedAboveTheFormerFileLimit(t *testing.T) {
	limits := DefaultLimits
	limits.Links = true
	w := &walk{limits: limits, names: newTree(limits.Files), entries: formerMaxFiles - 1, paths: maxPathBytes}
	if _, _, err := w.admit(header{name: "a", link: "target", mode: fs.ModeSymlink}); err != nil {
		t.Fatalf("an archive within the former limit is rejected: %v", err)
	}
	w.paths = maxPathBytes - len("b")
	_, _, err := w.admit(header{name: "b", link: "target", mode: fs.ModeSymlink})
	if errs.CodeOf(err) != errs.InvalidArchive || !strings.Contains(err.Error(), "more than 64 MiB") {
		t.Errorf("a link target over the limit: %v", err)
	}
}

func TestTotalPathLengthIncludesLinkedFiles(t *testing.T) {
	l := &linkExpander{limits: DefaultLimits, site: Survey{}.publication("", ""), found: make([]File, formerMaxFiles), paths: maxPathBytes}
	err := l.add("copy.html", File{Path: "index.html"})
	if errs.CodeOf(err) != errs.InvalidArchive || !strings.Contains(err.Error(), "more than 64 MiB") {
		t.Errorf("a linked file over the limit: %v", err)
	}
}
