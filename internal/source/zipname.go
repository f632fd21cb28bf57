package source

import (
	"archive/zip"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"kontiki/errs"
)

// The systems that a zip's entry can come from, in the upper byte of CreatorVersion.
const (
	creatorFAT  = 0
	creatorNTFS = 10
)

// zipName gives an entry's name as it was meant. Tools of Windows write backslashes between folders, and some write letters
// in the code page of the console in place of UTF-8; the one of western Europe agrees with most others in their letters.
func zipName(f *zip.File) string {
	name := f.Name
	if !utf8.ValidString(name) {
		if decoded, err := charmap.CodePage850.NewDecoder().String(name); err == nil {
			name = decoded
		}
	}
	if from := f.CreatorVersion >> 8; (from == creatorFAT || from == creatorNTFS) && !strings.Contains(name, "/") {
		name = strings.ReplaceAll(name, `\`, "/")
	}
	return name
}

// archived is set by Windows on files that it stores; programs that only write the letters of the system do not.
const archived = 0x20

// onceForWindows refuses two names of one zip that differ only in case when it was packed from a disk of Windows, where they are one
// file. Everywhere else they are two, as they are for who is served.
func (w *walk) onceForWindows(f *zip.File, name string) error {
	if from := f.CreatorVersion >> 8; w.limits.Known || from != creatorFAT && from != creatorNTFS || f.ExternalAttrs&archived == 0 {
		return nil
	}
	folded := strings.ToLower(name)
	if other, there := w.folded[folded]; there {
		return refuseEntry(name, fmt.Errorf("the name is there twice, the other time as %+q, and it is one file to Windows", errs.Clip(other)))
	}
	w.folded[folded] = name
	return nil
}

// checkOverlaps refuses a zip of whose entries two have the same bytes: no tool packs so, and few bytes could become many files.
func checkOverlaps(files []*zip.File) error {
	type part struct {
		from, to int64
		name     string
	}
	parts := make([]part, 0, len(files))
	for _, f := range files {
		at, err := f.DataOffset()
		if err != nil {
			continue // it is told when the entry's turn has come
		}
		parts = append(parts, part{at - fileHeader, at + int64(min(f.CompressedSize64, 1<<62)), f.Name})
	}
	slices.SortFunc(parts, func(a, b part) int { return cmp.Compare(a.from, b.from) })
	for i, p := range parts {
		if i > 0 && p.from < parts[i-1].to {
			return refuseEntry(p.name, fmt.Errorf("it overlaps with the entry %+q", errs.Clip(parts[i-1].name)))
		}
	}
	return nil
}

// fileHeader is how many bytes there are before an entry's content at least.
const fileHeader = 30
