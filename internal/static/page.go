package static

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"syscall"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// indexFiles are a directory's index pages, in order of preference.
var indexFiles = []string{indexFile, "index.htm"}

// pageExtension is the extension that URLs may omit: /about serves about.html.
const pageExtension = ".html"

// page uses the release's listing to find the file for a request path. It returns "" if the request may need a redirect
// or no file is listed; the caller must then check the disk.
func (o *openRoot) page(name string, slash bool) string {
	l := o.listing()
	if l == nil {
		return ""
	}
	if _, is := l.marks[name]; is && !slash {
		return name
	}
	dir := name + "/"
	if name == "." {
		dir = ""
	}
	for _, index := range indexFiles {
		if _, is := l.marks[dir+index]; is && slash {
			return dir + index
		} else if is {
			return ""
		}
	}
	if _, is := l.marks[name+pageExtension]; is && !slash {
		return name + pageExtension
	}
	return ""
}

// openFirst opens the first of the files that exists. If none can be opened, it returns the first error other than "not
// found", or else "not found".
func (a *responder) openFirst(names ...string) (f *os.File, info fs.FileInfo, name string, err error) {
	for _, name := range names {
		f, info, failure := a.open(name)
		if failure == nil && info.Mode().IsRegular() {
			return f, info, name, nil
		}
		if failure == nil {
			failure = fs.ErrNotExist
			_ = f.Close() // opened read-only
		}
		if err == nil || errors.Is(err, fs.ErrNotExist) && !isNotExist(failure) {
			err = failure
		}
	}
	return nil, nil, "", err
}

// open opens a file under either Unicode normalization form of its name, because macOS stores accented letters
// differently from how browsers request them.
func (a *responder) open(name string) (*os.File, fs.FileInfo, error) {
	f, info, err := a.openExactly(name)
	for _, form := range []norm.Form{norm.NFC, norm.NFD} {
		if !errors.Is(err, fs.ErrNotExist) || form.IsNormalString(name) {
			continue
		}
		if other, otherInfo, failure := a.openExactly(form.String(name)); failure == nil {
			return other, otherInfo, nil
		}
	}
	return f, info, err
}

func (a *responder) openExactly(name string) (*os.File, fs.FileInfo, error) {
	f, err := a.root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a FIFO must not block the request
	if err != nil {
		return nil, nil, err
	}
	info, err := f.Stat()
	if err != nil {
		_ = f.Close() // opened read-only
		return nil, nil, err
	}
	return f, info, nil
}

// isNotExist reports whether err means that a file does not or cannot exist.
func isNotExist(err error) bool {
	for _, is := range []error{fs.ErrNotExist, syscall.ENOTDIR, syscall.ENAMETOOLONG, syscall.EINVAL, syscall.ELOOP} {
		if errors.Is(err, is) {
			return true
		}
	}
	return false
}

const utf8Only = "; charset=utf-8"

var ownCharset = regexp.MustCompile(`(?i)<meta[^>]+charset\s*=\s*["']?\s*([a-z0-9_:-]+)`)

// typeOf returns a file's content type and, if the file itself is encoded, its encoding. It adds charset=utf-8 only if
// the file starts with valid UTF-8 and does not declare another charset.
func typeOf(f io.ReaderAt, name string) (contentType, coding string) {
	ending := strings.ToLower(path.Ext(name))
	t := types[ending]
	if t == "" {
		head := make([]byte, 512) // all that DetectContentType uses
		n, _ := f.ReadAt(head, 0) // a read error surfaces when the file is sent
		return detectType(name, ending, head[:n]), ""
	}
	if plain, is := strings.CutSuffix(t, utf8Only); is && !readsAsUTF8(f) {
		t = plain
	}
	if ending == ".svgz" {
		return t, codingNames[gzipped]
	}
	return t, ""
}

func readsAsUTF8(f io.ReaderAt) bool {
	head := make([]byte, 1024) // browsers scan the first 1024 bytes
	n, err := f.ReadAt(head, 0)
	head = head[:n]
	if err == nil { // the file may continue, so drop a last character that the read cut short
		for i := 0; i < utf8.UTFMax && len(head) > 0 && !utf8.Valid(head); i++ {
			head = head[:len(head)-1]
		}
	}
	if !utf8.Valid(head) {
		return false
	}
	own := ownCharset.FindSubmatch(head)
	return own == nil || bytes.EqualFold(own[1], []byte("utf-8")) || bytes.EqualFold(own[1], []byte("utf8"))
}
