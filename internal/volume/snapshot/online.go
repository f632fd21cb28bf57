package snapshot

import (
	"errors"
	"io"
	"io/fs"
	"net"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Online is a directory that is copied while its application writes to it, such as PostgreSQL's during a base backup. It is read
// before Builder.Create calls its pause function. Files may then change, shrink and disappear.
type Online struct {
	Dir string // its first element is the volume's name
	// Exclude has the patterns of what is omitted, with its content. A pattern that begins with a slash matches from Dir, and any
	// other the last element.
	Exclude []string
	// Overlay is a directory in Dir that the application fills during the pause, with whatever makes the copy consistent. Its files
	// are read afterwards, and stored as if they were in Dir. Their directories must exist there, and Exclude must omit their namesakes.
	Overlay string
}

const (
	maxOnline = 1 << 10
	// shrinkRetries is how often a file is read again after it was truncated.
	shrinkRetries = 10
)

func appendOnline(b []byte, all []Online) []byte {
	b = appendNumbers(b, int64(len(all)))
	for _, o := range all {
		b = appendString(appendString(appendString(b, o.Dir), o.Overlay), strings.Join(o.Exclude, "\n"))
	}
	return b
}

func (d *decoder) online() Online {
	return Online{Dir: d.string(), Overlay: d.string(), Exclude: strings.Split(d.string(), "\n")}
}

// excludes reports whether a path below the directory is omitted.
func (o Online) excludes(name string) bool {
	for ; name != "."; name = path.Dir(name) {
		if name == o.Overlay || slices.ContainsFunc(o.Exclude, func(pattern string) bool {
			subject := "/" + name
			if !strings.Contains(pattern, "/") {
				subject = path.Base(name)
			}
			matches, _ := path.Match(pattern, subject) // an invalid pattern matches nothing
			return matches
		}) {
			return true
		}
	}
	return false
}

// isOnline reports whether a path is below an online directory.
func (s *scanner) isOnline(path string) bool {
	name := strings.TrimPrefix(path, s.root)
	return slices.ContainsFunc(s.online, func(o Online) bool { return strings.HasPrefix(name, "/"+o.Dir+"/") })
}

// onlinePass copies the content of the online directories, and returns its entries. They must follow those of the final pass,
// which has their parents.
func (s *scanner) onlinePass() (entries net.Buffers, err error) {
	for _, o := range s.online {
		dir := s.root + "/" + o.Dir
		gone := "" // the last entry that has disappeared; its content may have been listed before that
		for e := range walkTree(dir) {
			if e.path == dir {
				return nil, e.err
			}
			name := e.path[len(dir)+1:]
			if o.excludes(name) || strings.HasPrefix(name, gone+"/") {
				continue
			}
			e.st.Nlink = 1 // the first name of an inode may be gone, and the inode reused
			err := s.add(e, o.Dir+"/"+name)
			for retries := shrinkRetries; retries > 0 && errors.Is(err, io.EOF); retries-- {
				err = s.add(e, o.Dir+"/"+name)
			}
			if errors.Is(err, fs.ErrNotExist) {
				gone = name
			} else if err != nil {
				return nil, err
			}
		}
	}
	entries, s.entries = s.entries, nil
	return entries, nil
}

// overlayPass copies the files of the overlays.
func (s *scanner) overlayPass() error {
	s.encoder.backlog = 2 * workers()
	for _, o := range s.online {
		dir := s.root + "/" + o.Dir + "/" + o.Overlay
		for e := range walkTree(dir) {
			if e.err == nil && e.st.Mode&unix.S_IFMT != unix.S_IFREG {
				continue
			}
			if err := s.add(e, o.Dir+strings.TrimPrefix(e.path, dir)); err != nil {
				return err
			}
		}
	}
	return nil
}
