package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"kontiki/errs"
)

// What is wrong with a symbolic link that would be part of a site.
var (
	errLinkToItself = errors.New("it is a symbolic link to a folder that contains the link")
	errTooManyLinks = errors.New("too many links lead to other links")
)

// mostSeen is how many names are looked at in folders that links lead to, for each file that an archive may have.
const mostSeen = 4

// links are an archive's symbolic links, and what they may lead to.
type links struct {
	files  map[string]File   // of the archive, by path
	to     map[string]string // targets of the links, by path
	dirs   map[string]bool   // folders
	limits Limits
}

// linking makes of the links what a site has of them: the files that they lead to, under the links' names. What is not published is
// passed over, and the first link that cannot be published ends it.
type linking struct {
	links
	ctx  context.Context
	site publication

	names    []string // of files and links, sorted
	found    []File
	within   []string // the folders that links led into on the way here
	bytes    int64
	followed int // links
	seen     int // names in the folders that links lead to
}

// resolve gives the files that a site has through links.
func (l links) resolve(ctx context.Context, site publication) ([]File, error) {
	if len(l.to) == 0 {
		return nil, nil
	}
	all := &linking{links: l, ctx: ctx, site: site}
	for name, f := range l.files {
		all.names = append(all.names, name)
		all.bytes += f.Size
	}
	all.names = slices.AppendSeq(all.names, maps.Keys(l.to))
	slices.Sort(all.names)
	for _, name := range slices.Sorted(maps.Keys(l.to)) {
		if err := all.place(name, name); err != nil {
			return nil, err
		}
	}
	return all.found, nil
}

// place gives what the link leads to the name as, and for a folder what is in it names below that.
func (l *linking) place(as, link string) error {
	if err := l.ctx.Err(); err != nil {
		return fmt.Errorf("follow the archive's links: %w", err)
	}
	_, file := l.site.file(as)
	folder := l.site.folder(as)
	if !file && !folder {
		return nil
	}
	if l.followed++; l.followed > l.limits.Files {
		return refuseEntry(as, errTooManyLinks)
	}
	to, err := "", checkName(as)
	if err == nil {
		to, err = l.follow(link)
	}
	if f, is := l.files[to]; is && err == nil {
		return l.add(as, f)
	}
	if err == nil && l.endless(as, link, to) {
		err = errLinkToItself
	}
	switch {
	case err != nil && file:
		return refuseEntry(as, err)
	case err != nil || !folder:
		return nil
	}
	l.within = append(l.within, to)
	defer func() { l.within = l.within[:len(l.within)-1] }()
	return l.fill(as, to+"/")
}

// endless reports whether a folder would be in itself under another name: it leads back to where it is.
func (l *linking) endless(as, link, to string) bool {
	around := func(path string) bool { return strings.HasPrefix(path+"/", to+"/") }
	return to == "" || around(as) || around(link) || slices.ContainsFunc(l.within, around)
}

// fill gives what is in a folder names below as.
func (l *linking) fill(as, inside string) error {
	first, _ := slices.BinarySearch(l.names, inside)
	for _, name := range l.names[first:] {
		rel, in := strings.CutPrefix(name, inside)
		if !in {
			return nil
		}
		if l.seen++; l.seen > mostSeen*l.limits.Files {
			return refuseEntry(as, errTooManyLinks)
		}
		var err error
		if f, is := l.files[name]; is {
			err = l.add(as+"/"+rel, f)
		} else {
			err = l.place(as+"/"+rel, name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *linking) add(as string, f File) error {
	if _, published := l.site.file(as); !published || !l.site.shows(f) {
		return nil
	}
	err := checkName(as)
	if l.bytes += f.Size; l.bytes > l.limits.Bytes || len(l.files)+len(l.found) >= l.limits.Files {
		err = errors.New("the archive is larger than the limits, including the files that its links lead to")
	}
	l.found = append(l.found, f.named(as))
	return refuseEntry(as, err)
}

// named gives the file another name, with the content of the entry that has it.
func (f File) named(as string) File {
	f.From, f.Path = f.content(), as
	return f
}

// content names the archive's entry that has the content.
func (f File) content() string { return cmp.Or(f.From, f.Path) }

// folders notes the folders that files and links are in: an archive need not name them.
func (l links) folders() {
	if len(l.to) == 0 {
		return // nobody asks
	}
	note := func(name string) {
		for dir := parent(name); dir != "" && !l.dirs[dir]; dir = parent(dir) {
			l.dirs[dir] = true
		}
	}
	for name := range l.files {
		note(name)
	}
	for name := range l.to {
		note(name)
	}
	for name := range maps.Clone(l.dirs) {
		note(name)
	}
}

// file gives the file that a path over links leads to.
func (l links) file(name string) (File, bool) {
	if len(l.to) == 0 {
		return File{}, false
	}
	to, err := l.follow(name)
	f, is := l.files[to]
	return f, is && err == nil
}

// follow gives the path that a name in the archive leads to.
func (l links) follow(name string) (string, error) {
	to, err := follow(spot{&l, ""}, name, new(int))
	return to.path, err
}

// spot is a place in an archive, "" for the top.
type spot struct {
	in   *links
	path string
}

func (s spot) up() (spot, bool) { return spot{s.in, parent(s.path)}, s.path != "" }

func (s spot) down(name string) (spot, bool) {
	to := spot{s.in, path.Join(s.path, name)}
	_, file := s.in.files[to.path]
	return to, file || to.folder() || to.target() != ""
}

func (s spot) folder() bool { return s.path == "" || s.in.dirs[s.path] }

func (s spot) target() string { return s.in.to[s.path] }

// parent is the folder that a path is in, "" for the top.
func parent(name string) string { return name[:max(0, strings.LastIndexByte(name, '/'))] }

// linkedTexts reads the files of settings that are links to others.
func (s Survey) linkedTexts(ctx context.Context, file *os.File, format Format, texts map[string][]byte) error {
	for _, name := range []string{ProjectFile, ProjectFileShort, ignoreFile} {
		at := path.Join(s.Root, name)
		f, there := s.files[at]
		if !there {
			f, there = s.links.file(at)
		}
		from := f.content()
		if !there || from == at {
			continue
		}
		if f.Size > largestText {
			return tooLong(name)
		}
		err := Walk(ctx, file, format, s.links.limits, func(e Entry, r io.Reader) (err error) {
			if e.Name == from {
				texts[at], err = io.ReadAll(r)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func tooLong(name string) error {
	return errs.New(errs.Invalid, "%s is longer than %s", name, sizeText(largestText)).WithField(name).WithHint("make it shorter")
}
