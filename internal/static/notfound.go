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

// Nodes use these request headers to pass on a site's not-found settings. Clients must not be able to set them.
const (
	// SPAHeader, if set, serves index.html with status 200 for unknown paths that have no file extension or
	// that a browser navigates to.
	SPAHeader = "Kontiki-Spa"
	// NotFoundHeader is the path of the site's custom 404 page.
	NotFoundHeader = "Kontiki-Not-Found"
)

// handleError responds with "not found" if err means that the file does not exist, and otherwise returns err.
func (a *responder) handleError(err error, names ...string) error {
	if isNotExist(err) {
		return a.notFound(names...)
	}
	return err
}

// notFound responds to a request for a missing file: with index.html for a single-page application, or else with the
// site's 404 page, if any. If the file is missing only because the release was removed or damaged on this node, it
// returns fs.ErrNotExist instead.
func (a *responder) notFound(names ...string) error {
	for _, page := range a.fallbackPages() {
		f, info, err := a.open(page)
		if err != nil {
			names = append(names, page)
			continue
		}
		defer f.Close()
		if !info.Mode().IsRegular() {
			continue
		}
		if a.missingLocally(names) {
			return fs.ErrNotExist
		}
		if page == indexFile && a.isSPARoute() {
			a.w.Header().Set("Content-Location", "/"+page) // lets the ingress's header rules recognize the response as a fallback page
			a.content(f, info, page)
			return nil
		}
		kind, _ := typeOf(f, page)
		a.w.Header().Set("Content-Type", kind)
		a.w.Header().Set("Content-Length", strconv.FormatInt(info.Size(), 10))
		a.w.WriteHeader(http.StatusNotFound)
		if a.r.Method == http.MethodGet {
			_, _ = io.CopyN(a.w, f, info.Size()) // fails only if the client has disconnected
		}
		return nil
	}
	if a.missingLocally(names) {
		return fs.ErrNotExist
	}
	http.Error(a.w, "404 page not found", http.StatusNotFound)
	return nil
}

// missingLocally reports whether the files are missing only from this node's copy of the release. Call it after all
// file lookups, so that it also detects a release that was removed during them.
func (a *responder) missingLocally(names []string) bool {
	return !a.root.stillAtPath() || a.pinned && slices.ContainsFunc(names, a.root.isMissing)
}

// fallbackPages returns the fallback pages for a missing file, in order of preference.
func (a *responder) fallbackPages() (pages []string) {
	if a.isSPARoute() {
		pages = append(pages, indexFile)
	}
	if own := a.r.Header.Get(NotFoundHeader); a.pinned && own != "" {
		name := strings.TrimPrefix(path.Clean("/"+own), "/")
		pages = append(pages, name, name+pageExtension, path.Join(name, indexFile))
	}
	return append(pages, notFoundFile)
}

// isSPARoute reports whether the path is a route of a single-page application.
func (a *responder) isSPARoute() bool {
	return a.pinned && a.r.Header.Get(SPAHeader) != "" && (path.Ext(path.Clean(a.r.URL.Path)) == "" || isNavigation(a.r))
}

// isNavigation reports whether a browser requests a page rather than a script or image. Browsers send Sec-Fetch-Mode
// only over HTTPS, and a service worker changes it, so Accept counts as well.
func isNavigation(r *http.Request) bool {
	return r.Header.Get("Sec-Fetch-Mode") == "navigate" || strings.HasPrefix(r.Header.Get("Accept"), "text/html")
}
