package static

import (
	"bytes"
	"container/list"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"io/fs"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

const (
	mostKept       = 256 << 10 // bytes of a file that stays in memory
	leastCompress  = 1 << 10   // bytes: a smaller file fits into one packet anyway
	mostCompressed = 8 << 20   // bytes of a file that is compressed when it is asked for
	mostChecked    = 64 << 20  // bytes of a file whose compressed forms are compared with it
	compressing    = 2         // how many files are compressed at once
)

// document is a file of a release with what its answers need. It is made once and then used by any number of requests.
type document struct {
	name   string
	fields []field // headers of every answer with it
	offers []coding
	text   bool // that we compress
	hashed bool // by its name
	plain  form
	coded  [codings]atomic.Pointer[form] // nil until somebody asks for that coding
	making sync.Mutex

	// What follows belongs to memory.
	root    *openRoot
	element *list.Element // nil when it is not kept
	users   int
	cost    int64
}

// field is a header whose value all answers share.
type field struct {
	name  string
	value []string
}

// form is a file as it is sent: as it is, or in a coding. Its ETag is made of these very bytes.
type form struct {
	coding, tag, length []string // headers; no coding for a file as it is
	size                int64
	body                []byte // nil when it is only on the disk
	name                string // of its file, "" for the document's own
}

// noForm stands for a form that a document does not have.
var noForm = new(form)

func newForm(coding, tag string, size int64) form {
	f := form{tag: []string{`"` + tag + `"`}, length: []string{strconv.FormatInt(size, 10)}, size: size}
	if coding != "" {
		f.coding = []string{coding}
	}
	return f
}

var (
	acceptRanges = []string{"bytes"}
	varyEncoding = []string{"Accept-Encoding"}
)

// document gives an open file's document, from memory or made now; give it back. Only what is as it was deployed is kept.
func (a *answer) document(f *os.File, info fs.FileInfo, name string) *document {
	if d := a.memory.find(a.root, name); d != nil {
		return d
	}
	known, size := a.root.mark(name), info.Size()
	d := &document{name: name, users: 1}
	if known.tag == "" {
		d.describe(a.root, known, a.deployment+"-"+strconv.FormatInt(size, 36), size, f)
		return d
	}
	if size <= mostKept && a.memory.room(d, size+documentCost) {
		if body := readWhole(f, size, known.tag); body != nil {
			d.describe(a.root, known, known.tag, size, bytes.NewReader(body))
			d.plain.body = body
			a.memory.keep(a.root, d)
			return d
		}
		a.memory.shrink(d, size+documentCost)
	}
	d.describe(a.root, known, known.tag, size, f)
	if d.text && size > mostKept && a.wanted(d) != (accepted{}) && unaltered(f, size, known.tag) && a.memory.room(d, documentCost) {
		a.memory.keep(a.root, d) // for its compressed forms
	}
	return d
}

// describe fills in all but the content.
func (d *document) describe(root *openRoot, known mark, tag string, size int64, content io.ReaderAt) {
	kind, own := typeOf(content, d.name)
	d.plain = newForm(own, tag, size)
	d.fields = []field{{"Content-Type", []string{kind}}, {"Accept-Ranges", acceptRanges}}
	if !known.time.IsZero() {
		d.fields = append(d.fields, field{"Last-Modified", []string{known.time.UTC().Format(http.TimeFormat)}})
	}
	d.hashed = root.hashed(d.name)
	if known.tag == "" || own != "" {
		return
	}
	d.text = size >= leastCompress && size <= mostCompressed && isText(kind)
	for c := range codings {
		if size <= mostChecked && root.mark(d.name+codingEndings[c]).tag != "" {
			d.offers = append(d.offers, c)
		}
	}
	for c := range codings {
		if d.text && compressible(c) && !slices.Contains(d.offers, c) {
			d.offers = append(d.offers, c)
		}
	}
	if len(d.offers) > 0 {
		d.fields = append(d.fields, field{"Vary", varyEncoding})
	}
}

// isText reports whether files of the type are text.
func isText(contentType string) bool {
	kind, _, _ := strings.Cut(contentType, ";")
	return strings.HasPrefix(kind, "text/") || strings.HasSuffix(kind, "json") || strings.HasSuffix(kind, "xml") || strings.HasSuffix(kind, "mpegurl")
}

// unaltered reports whether a file has that size and mark.
func unaltered(f io.ReaderAt, size int64, tag string) bool {
	sum := sha256.New()
	n, err := io.Copy(sum, io.NewSectionReader(f, 0, size+1))
	return err == nil && n == size && hex.EncodeToString(sum.Sum(nil))[:markSize] == tag
}

// readWhole reads a file that has to have that size and mark, nil when it has not.
func readWhole(f io.ReaderAt, size int64, tag string) []byte {
	data := make([]byte, size)
	if n, err := f.ReadAt(data, 0); int64(n) != size || err != nil && err != io.EOF || markOf(data) != tag {
		return nil
	}
	return data
}
