package static

import (
	"bytes"
	"io"
	"os"
	"slices"
)

// wanted gives the codings that the request asks for. Part of a file is part of it as it is, unless the client says that it has
// the beginning of another form.
func (a *answer) wanted(d *document) accepted {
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

// choose gives the form that the client wants most. Without the open file it gives nil when that has to be made first.
func (a *answer) choose(d *document, f *os.File) *form {
	for wanted := a.wanted(d); ; {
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
			made = a.make(d, best, f)
		}
		if made != noForm {
			return made
		}
		wanted[best] = 0
	}
}

// make gives the document in a coding: the file beside it, or compressed now. What hinders that for the moment is tried again.
func (a *answer) make(d *document, c coding, f *os.File) *form {
	d.making.Lock()
	defer d.making.Unlock()
	if made := d.coded[c].Load(); made != nil {
		return made
	}
	made, final := a.beside(d, c), true
	if made == noForm && d.text && compressible(c) {
		made, final = a.compressed(d, c, f)
	}
	if final {
		d.coded[c].Store(made)
	}
	return made
}

// beside gives the form that a site brings along, if it holds what the file does.
func (a *answer) beside(d *document, c coding) *form {
	name := d.name + codingEndings[c]
	known := a.root.mark(name)
	if known.tag == "" || !slices.Contains(d.offers, c) {
		return noForm
	}
	f, info, err := a.openExactly(name)
	if err != nil {
		return noForm
	}
	defer f.Close()
	size := info.Size()
	if !info.Mode().IsRegular() || size >= d.plain.size || !a.root.same(d, c, f) {
		return noForm
	}
	made := newForm(codingNames[c], known.tag, size)
	made.name = name
	if size <= mostKept && a.memory.room(d, size) {
		if made.body = readWhole(f, size, known.tag); made.body == nil {
			a.memory.shrink(d, size)
			return noForm
		}
	}
	return &made
}

// same reports whether the open file holds the document in the coding. A release is looked through once for that.
func (o *openRoot) same(d *document, c coding, f io.ReaderAt) bool {
	name := d.name + codingEndings[c]
	if known, ok := o.compared.Load(name); ok {
		return known.(bool)
	}
	is := holds(c, io.NewSectionReader(f, 0, 1<<62), d.plain.size, o.mark(d.name).tag)
	o.compared.Store(name, is)
	return is
}

// slots bound what compressing takes of the machine.
var slots = make(chan struct{}, compressing)

// compressed compresses the document. It is not final when there was no room, or the file is not what it was.
func (a *answer) compressed(d *document, c coding, f *os.File) (made *form, final bool) {
	size := d.plain.size
	if !a.memory.room(d, size) {
		return noForm, false
	}
	left := size
	defer func() { a.memory.shrink(d, left) }()
	slots <- struct{}{}
	defer func() { <-slots }()
	data := d.plain.body
	if data == nil {
		if data = readWhole(f, size, a.root.mark(d.name).tag); data == nil {
			return noForm, false
		}
	}
	out, err := compress(c, data)
	if err != nil || int64(len(out)) >= size {
		return noForm, true
	}
	smaller := newForm(codingNames[c], markOf(out), int64(len(out)))
	smaller.body = bytes.Clone(out)
	left -= smaller.size
	return &smaller, true
}
