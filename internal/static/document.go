package static

import (
	"bytes"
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
	maxCachedSize   = 256 << 10 // size limit for files cached in memory
	minCompressSize = 1 << 10   // smaller files fit in one packet anyway
	maxCompressSize = 8 << 20   // size limit for compressing on demand
	maxVerifySize   = 64 << 20  // size limit for verifying precompressed variants
	compressing     = 2         // how many files are compressed at once
)

// document is a file of a release with everything needed to serve it. It is built once and shared between requests.
type document struct {
	name        string
	fields      []field // headers of every response
	offers      []coding
	text        bool // whether the file is compressed on demand
	hashed      bool // the file name contains a content hash
	plain       variant
	coded       [codings]atomic.Pointer[variant] // nil until that encoding is requested
	compressing sync.Mutex

	// The remaining fields are managed by the documentCache.
	root  *openRoot // nil if it is not cached
	users int
	cost  int64
}

// field is a response header whose value is shared between responses.
type field struct {
	name  string
	value []string
}

// variant is one representation of a file: plain or encoded. Its ETag is derived from exactly these bytes.
type variant struct {
	coding, tag, length []string // header values; coding is nil for the plain form
	size                int64
	body                []byte // nil if it is only on disk
	name                string // name of the precompressed file; "" for the document itself
}

// noVariant marks an encoding that is not available for a document.
var noVariant = new(variant)

func newVariant(coding, tag string, size int64) variant {
	f := variant{tag: []string{`"` + tag + `"`}, length: []string{strconv.FormatInt(size, 10)}, size: size}
	if coding != "" {
		f.coding = []string{coding}
	}
	return f
}

var (
	acceptRanges = []string{"bytes"}
	varyEncoding = []string{"Accept-Encoding"}
)

// document returns the cached or newly built document for an open file. The caller must pass it to unref. Only files
// that are unchanged since deployment are cached.
func (a *responder) document(f *os.File, info fs.FileInfo, name string) *document {
	if d := a.memory.find(a.root, name); d != nil {
		return d
	}
	known, size := a.root.fileMeta(name), info.Size()
	d := &document{name: name, users: 1}
	if known.tag == "" {
		d.describe(a.root, known, a.deployment+"-"+strconv.FormatInt(size, 36), size, f)
		return d
	}
	if size <= maxCachedSize && a.memory.reserve(d, size+documentCost) {
		if body := readWhole(f, size, known.tag); body != nil {
			d.describe(a.root, known, known.tag, size, bytes.NewReader(body))
			d.plain.body = body
			a.memory.keep(a.root, d)
			return d
		}
		a.memory.shrink(d, size+documentCost)
	}
	d.describe(a.root, known, known.tag, size, f)
	if d.text && size > maxCachedSize && a.acceptedEncodings(d) != (accepted{}) && matchesETag(f, size, known.tag) && a.memory.reserve(d, documentCost) {
		a.memory.keep(a.root, d) // too large to cache the content, but cache the document so that it can hold its compressed variants
	}
	return d
}

// describe fills in everything except the content.
func (d *document) describe(root *openRoot, known fileMeta, tag string, size int64, content io.ReaderAt) {
	kind, own := typeOf(content, d.name)
	d.plain = newVariant(own, tag, size)
	d.fields = []field{{"Content-Type", []string{kind}}, {"Accept-Ranges", acceptRanges}}
	if !known.time.IsZero() {
		d.fields = append(d.fields, field{"Last-Modified", []string{known.time.UTC().Format(http.TimeFormat)}})
	}
	d.hashed = root.hashed(d.name)
	if known.tag == "" || own != "" {
		return
	}
	d.text = size >= minCompressSize && size <= maxCompressSize && isText(kind)
	for c := range codings {
		if size <= maxVerifySize && root.fileMeta(d.name+codingEndings[c]).tag != "" {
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
	return strings.HasPrefix(kind, "text/") || strings.HasSuffix(kind, "json") || strings.HasSuffix(kind, "xml") || strings.HasSuffix(kind, "mpegurl") ||
		slices.Contains([]string{"application/json5", "application/sql", "application/toml", "model/mtl", "model/obj", "model/stl"}, kind)
}

// matchesETag reports whether a file has the given size and tag.
func matchesETag(f io.ReaderAt, size int64, tag string) bool {
	sum := sha256.New()
	n, err := io.Copy(sum, io.NewSectionReader(f, 0, size+1))
	return err == nil && n == size && hex.EncodeToString(sum.Sum(nil))[:etagSize] == tag
}

// readWhole returns a file's content, or nil if it does not have the given size and tag.
func readWhole(f io.ReaderAt, size int64, tag string) []byte {
	data := make([]byte, size)
	if n, err := f.ReadAt(data, 0); int64(n) != size || err != nil && err != io.EOF || etagOf(data) != tag {
		return nil
	}
	return data
}
