package static

import (
	"io"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Nodes say in these headers of a request what its site wants for what is not there. Others must not be able to set them.
const (
	// SPAHeader has any value when index.html answers unknown paths without a file extension, with status 200.
	SPAHeader = "Kontiki-Spa"
	// NotFoundHeader is the path of the site's page for what is not there.
	NotFoundHeader = "Kontiki-Not-Found"
)

// failed tells names that cannot exist from failures.
func (a *answer) failed(err error, names ...string) error {
	if absent(err) {
		return a.notFound(names...)
	}
	return err
}

// notFound answers a request for what is not there: with the start page of a site that is one application, else with the site's page for
// this, if it has one. A release that was removed since it was opened lacks every file, and one that somebody deletes from lacks some,
// which says nothing about the site.
func (a *answer) notFound(names ...string) error {
	for _, page := range a.substitutes() {
		f, info, err := a.open(page)
		if err != nil {
			names = append(names, page)
			continue
		}
		defer f.Close()
		if !info.Mode().IsRegular() {
			continue
		}
		if a.vanished(names) {
			return fs.ErrNotExist
		}
		if page == indexFile && a.application() {
			a.content(f, info, page)
			return nil
		}
		kind, _ := typeOf(f, page)
		a.w.Header().Set("Content-Type", kind)
		a.w.Header().Set("Content-Length", strconv.FormatInt(info.Size(), 10))
		a.w.WriteHeader(http.StatusNotFound)
		if a.r.Method == http.MethodGet {
			_, _ = io.CopyN(a.w, f, info.Size()) // a client that hung up learns nothing more
		}
		return nil
	}
	if a.vanished(names) {
		return fs.ErrNotExist
	}
	http.Error(a.w, "404 page not found", http.StatusNotFound)
	return nil
}

// vanished reports whether files that were not found are missing here only. It is asked last, so that nothing before can have missed it.
func (a *answer) vanished(names []string) bool {
	return !a.root.named() || a.pinned && slices.ContainsFunc(names, a.root.lacks)
}

// substitutes gives the files that may answer for one that is not there, the first that is there.
func (a *answer) substitutes() (pages []string) {
	if a.application() {
		pages = append(pages, indexFile)
	}
	if own := a.r.Header.Get(NotFoundHeader); a.pinned && own != "" {
		name := strings.TrimPrefix(path.Clean("/"+own), "/")
		pages = append(pages, name, name+pageEnding, path.Join(name, indexFile))
	}
	return append(pages, notFoundFile)
}

// application reports whether the path is for the scripts of the start page to read.
func (a *answer) application() bool {
	return a.pinned && a.r.Header.Get(SPAHeader) != "" && path.Ext(path.Clean(a.r.URL.Path)) == ""
}
