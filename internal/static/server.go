package static

import (
	"cmp"
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"

	"kontiki/errs"
)

// ReleaseHeader names the release that a request asks for, or that served a response.
const ReleaseHeader = "Kontiki-Release"

const (
	indexFile    = "index.html"
	notFoundFile = "404.html"
	// lookups is the number of attempts to serve a release that disappears during the request.
	lookups = 3
)

// Server serves releases from the directory that holds all projects. Each response comes from a single release. If a
// requested release or one of its files is missing on this node, ServeProject responds with 503 and no ReleaseHeader,
// so that the caller can try another node. A file that the release never had is a 404.
type Server struct {
	dir   string
	roots *roots
}

// NewServer serves from dir, which holds <project>/releases/<deployment> and <project>/current.
func NewServer(dir string) *Server {
	return &Server{dir: filepath.Clean(dir), roots: newRoots()}
}

// Close closes the open directories. The Server remains usable.
func (s *Server) Close() { s.roots.forget(s.dir) }

// forget frees a directory that was replaced or removed, and those below it.
func (s *Server) forget(path string) { s.roots.forget(path) }

// ServeRelease serves a request from the given release. An error means that the release is missing or cannot be opened,
// and that nothing was written, so another node can be tried.
func (s *Server) ServeRelease(w http.ResponseWriter, r *http.Request, project, deployment string) error {
	pinned := siteKey{project: project, deployment: deployment, pinned: true}
	err := s.serve(w, r, pinned)
	for i := 1; i < lookups && errors.Is(err, fs.ErrNotExist); i++ {
		err = s.serve(w, r, pinned) // retry, because the release may have been replaced during the request
	}
	if err != nil {
		w.Header().Del(ReleaseHeader)
	}
	return err
}

// ServeProject serves a request from the project's current release. If trustHeader is set, a request can select another
// release with ReleaseHeader. Set trustHeader only if all requests come from nodes.
func (s *Server) ServeProject(w http.ResponseWriter, r *http.Request, project string, trustHeader bool) {
	if pinned := r.Header.Get(ReleaseHeader); trustHeader && pinned != "" {
		if err := s.ServeRelease(w, r, project, pinned); err != nil {
			unavailable(w, project, err)
		}
		return
	}
	err := s.serveCurrent(w, r, project)
	for i := 1; i < lookups && errors.Is(err, fs.ErrNotExist); i++ {
		err = s.serveCurrent(w, r, project) // retry, because the current link may have changed and the old release been removed
	}
	if err != nil {
		unavailable(w, project, err)
	}
}

func (s *Server) serveCurrent(w http.ResponseWriter, r *http.Request, project string) error {
	if !validProject(project) {
		return fs.ErrNotExist
	}
	current, err := readCurrent(s.dir, project)
	if err != nil {
		return err
	}
	return s.serve(w, r, siteKey{project: project, deployment: current})
}

// siteKey identifies the site that a request is for.
type siteKey struct {
	project, deployment string // deployment is "" for a directory served by ServeFolder, whose files may change
	// pinned is set if a node requested this specific release, rather than the project's current release. If a file of
	// the release is missing here, the request then fails instead of returning 404, so that the caller can try another
	// node. SPAHeader and NotFoundHeader apply only to pinned requests.
	pinned bool
}

// serve writes the response. If the release cannot be opened or has disappeared, it writes nothing and returns an
// error.
func (s *Server) serve(w http.ResponseWriter, r *http.Request, a siteKey) error {
	if !validProject(a.project) || !validDeployment(a.deployment) {
		return fs.ErrNotExist
	}
	root, err := s.roots.acquire(s.dir, s.dir+"/"+a.project+"/"+releasesDir+"/"+a.deployment)
	if err != nil {
		return err
	}
	defer s.roots.release(root)
	w.Header()[ReleaseHeader] = root.release
	if err = s.respond(w, r, root, a); err != nil {
		s.roots.invalidate(root)
	}
	return err
}

// ServeFolder serves a subdirectory of dir that is not a project and whose files may change.
func (s *Server) ServeFolder(w http.ResponseWriter, r *http.Request, name string) {
	root, err := s.roots.acquire(s.dir, filepath.Join(s.dir, name))
	if err == nil {
		defer s.roots.release(root)
		err = s.respond(w, r, root, siteKey{project: name})
	}
	if err != nil {
		unavailable(w, name, err)
	}
}

// respond serves a request from an open directory. Its errors are the same as serve's.
func (s *Server) respond(w http.ResponseWriter, r *http.Request, root *openRoot, what siteKey) error {
	h := w.Header()
	h["X-Content-Type-Options"] = nosniff
	h["Cache-Control"] = revalidate
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		if r.Method == http.MethodOptions && r.Header.Get("Access-Control-Request-Method") != "" {
			w.WriteHeader(http.StatusNoContent) // a CORS preflight; the site's header rules decide what it allows
			return nil
		}
		h.Set("Allow", "GET, HEAD")
		http.Error(w, "405 method not allowed", http.StatusMethodNotAllowed)
		return nil
	}
	a := &responder{w: w, r: r, root: root, memory: s.roots.memory, siteKey: what}
	err := a.respond()
	if errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err != nil {
		slog.Error("failed to serve a static file", "directory", root.path, "deployment", what.deployment, "error", err)
		http.Error(w, "500 internal server error", http.StatusInternalServerError)
	}
	return nil
}

func unavailable(w http.ResponseWriter, project string, err error) {
	code := errs.CodeOf(err)
	if !errors.Is(err, fs.ErrNotExist) && code != errs.NotFound && code != errs.Conflict {
		slog.Error("failed to open a site's release directory", "project", project, "error", err)
	}
	w.Header().Del(ReleaseHeader)
	w.Header().Set("Retry-After", "1")
	http.Error(w, "503 service unavailable", http.StatusServiceUnavailable)
}

// responder is the state of one request to one release.
type responder struct {
	w      http.ResponseWriter
	r      *http.Request
	root   *openRoot
	memory *documentCache
	siteKey
}

// respond writes the response. On error nothing was written: fs.ErrNotExist means that the release disappeared, and
// anything else is a disk error.
func (a *responder) respond() error {
	clean := path.Clean("/" + a.r.URL.Path)
	name := strings.TrimPrefix(clean, "/")
	slash := strings.HasSuffix(a.r.URL.Path, "/") || name == ""
	name = cmp.Or(name, ".")
	if a.fromMemory(name, slash) {
		return nil
	}
	f, info, err := a.open(name)
	if err != nil {
		if !slash && isNotExist(err) {
			return a.first(name, name+pageExtension)
		}
		return a.handleError(err, name)
	}
	defer f.Close()
	switch {
	case info.IsDir():
		return a.directory(name, clean, slash)
	case slash:
		return a.notFound(path.Join(name, indexFile))
	case !info.Mode().IsRegular():
		return a.notFound(name)
	}
	a.content(f, info, name)
	return nil
}

// directory serves a directory's index page. If there is none, a request for /about falls back to about.html.
func (a *responder) directory(name, clean string, slash bool) error {
	var pages []string
	for _, index := range indexFiles {
		pages = append(pages, path.Join(name, index))
	}
	if slash {
		return a.first(pages...)
	}
	f, _, _, err := a.openFirst(pages...)
	if err != nil {
		return a.first(append(pages, name+pageExtension)...)
	}
	_ = f.Close() // opened read-only
	// Redirect to add the trailing slash, so that the page's relative links resolve within its directory.
	to := url.URL{Path: clean + "/", RawQuery: a.r.URL.RawQuery}
	http.Redirect(a.w, a.r, to.String(), http.StatusMovedPermanently)
	return nil
}

// first serves the first of the files that exists.
func (a *responder) first(names ...string) error {
	f, info, name, err := a.openFirst(names...)
	if err != nil {
		return a.handleError(err, names...)
	}
	defer f.Close()
	a.content(f, info, name)
	return nil
}

// content sends a file. For a release it ignores the times on disk, which can differ between nodes.
func (a *responder) content(f *os.File, info fs.FileInfo, name string) {
	if a.deployment == "" {
		kind, coding := typeOf(f, name)
		a.w.Header().Set("Content-Type", kind)
		if coding != "" {
			a.w.Header().Set("Content-Encoding", coding)
		}
		http.ServeContent(a.w, a.r, "", info.ModTime(), f)
		return
	}
	d := a.document(f, info, name)
	defer a.memory.unref(d)
	a.send(d, a.choose(d, f), f)
}

// fromMemory serves the request from the cache, without disk access, and reports whether it could.
func (a *responder) fromMemory(name string, slash bool) bool {
	if a.deployment == "" {
		return false
	}
	file := a.root.page(name, slash)
	if file == "" {
		return false
	}
	d := a.memory.find(a.root, file)
	if d == nil {
		return false
	}
	defer a.memory.unref(d)
	sent := a.choose(d, nil)
	if sent == nil || sent.body == nil {
		return false
	}
	a.send(d, sent, nil)
	return true
}
