package static

import (
	"bytes"
	"io"
	"os"
	"slices"
)

// acceptedEncodings returns the encodings that the request accepts. Range requests get the unencoded file, unless
// If-Range shows that the client is resuming an encoded download.
func (a *responder) acceptedEncodings(d *document) accepted {
	values := a.r.Header["Accept-Encoding"]
	if len(values) == 0 || len(d.offers) == 0 {
		return accepted{}
	}
	if a.r.Header["Range"] != nil {
		if begun := a.r.Header.Get("If-Range"); begun == "" || begun == d.plain.tag[0] {
			return accepted{}
		}
	}
	return accepts(values)
}

// choose returns the variant that the client prefers, building it from the open file f if necessary. If the variant has
// to be built and f is nil, choose returns nil.
func (a *responder) choose(d *document, f *os.File) *variant {
	for wanted := a.acceptedEncodings(d); ; {
		best := codings
		for _, c := range d.offers {
			if wanted[c] > 0 && (best == codings || wanted[c] > wanted[best]) {
				best = c
			}
		}
		if best == codings {
			return &d.plain
		}
		made := d.coded[best].Load()
		if made == nil && f == nil {
			return nil
		}
		if made == nil {
			made = a.compress(d, best, f)
		}
		if made != noVariant {
			return made
		}
		wanted[best] = 0
	}
}

// compress builds an encoded variant, from a precompressed file or by compressing the document. Temporary failures are not
// cached.
func (a *responder) compress(d *document, c coding, f *os.File) *variant {
	d.compressing.Lock()
	defer d.compressing.Unlock()
	if made := d.coded[c].Load(); made != nil {
		return made
	}
	made, final := a.precompressed(d, c), true
	if made == noVariant && d.text && compressible(c) {
		made, final = a.compressed(d, c, f)
	}
	if final {
		d.coded[c].Store(made)
	}
	return made
}

// precompressed returns the variant for a compressed copy that the site ships, such as app.js.br. It returns noVariant
// if there is no such file or if it does not decompress to the document.
func (a *responder) precompressed(d *document, c coding) *variant {
	name := d.name + codingEndings[c]
	known := a.root.fileMeta(name)
	if known.tag == "" || !slices.Contains(d.offers, c) {
		return noVariant
	}
	f, info, err := a.openExactly(name)
	if err != nil {
		return noVariant
	}
	defer f.Close()
	size := info.Size()
	if !info.Mode().IsRegular() || size >= d.plain.size || !a.root.same(d, c, f) {
		return noVariant
	}
	made := newVariant(codingNames[c], known.tag, size)
	made.name = name
	if size <= maxCachedSize && a.memory.reserve(d, size) {
		if made.body = readWhole(f, size, known.tag); made.body == nil {
			a.memory.shrink(d, size)
			return noVariant
		}
	}
	return &made
}

// same reports whether f decompresses with encoding c to the document's content. The result is cached per release.
func (o *openRoot) same(d *document, c coding, f io.ReaderAt) bool {
	name := d.name + codingEndings[c]
	if known, ok := o.compared.Load(name); ok {
		return known.(bool)
	}
	is := decompressesTo(c, io.NewSectionReader(f, 0, 1<<62), d.plain.size, o.fileMeta(d.name).tag)
	o.compared.Store(name, is)
	return is
}

// slots limits concurrent compression.
var slots = make(chan struct{}, compressing)

// compressed compresses the document. The final result is false if the failure is temporary, because the cache is full
// or the file has changed.
func (a *responder) compressed(d *document, c coding, f *os.File) (made *variant, final bool) {
	size := d.plain.size
	if !a.memory.reserve(d, size) {
		return noVariant, false
	}
	left := size
	defer func() { a.memory.shrink(d, left) }()
	slots <- struct{}{}
	defer func() { <-slots }()
	data := d.plain.body
	if data == nil {
		if data = readWhole(f, size, a.root.fileMeta(d.name).tag); data == nil {
			return noVariant, false
		}
	}
	out, err := compress(c, data)
	if err != nil || int64(len(out)) >= size {
		return noVariant, true
	}
	smaller := newVariant(codingNames[c], etagOf(out), int64(len(out)))
	smaller.body = bytes.Clone(out)
	left -= smaller.size
	return &smaller, true
}
