package static

import (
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

// ReleaseHeader names the release: in a request the one that is asked for, in an answer the one that gave it.
const ReleaseHeader = "Kontiki-Release"

const (
	indexFile    = "index.html"
	notFoundFile = "404.html"
	// lookups is how often a release is looked for that is gone a moment later.
	lookups = 3
)

// Server serves releases from the directory that holds the projects' directories. Each answer is made of one release
// alone. An answer of ServeProject without ReleaseHeader comes from no site: 503 when the release, or what is asked for of it, is
// missing here and was asked for by name, so that another node can be asked. What the release never had is 404.
type Server struct {
	dir   string
	roots roots
}

// NewServer serves from dir, which holds <project>/releases/<deployment> and <project>/current.
func NewServer(dir string) *Server {
	return &Server{dir: filepath.Clean(dir), roots: roots{most: maxFiles, memory: memory{most: memoryLimit}}}
}

// Close frees what is held open. The Server can be used on.
func (s *Server) Close() { s.roots.forget(s.dir) }

// forget frees a directory that was replaced or removed, and those below it.
func (s *Server) forget(path string) { s.roots.forget(path) }

// ServeRelease answers from the given release. An error means that the release is not here, or cannot be opened, and
// that nothing was written: another node can be asked.
func (s *Server) ServeRelease(w http.ResponseWriter, r *http.Request, project, deployment string) error {
	pinned := asked{project: project, deployment: deployment, pinned: true}
	err := s.serve(w, r, pinned)
	for i := 1; i < lookups && errors.Is(err, fs.ErrNotExist); i++ {
		err = s.serve(w, r, pinned) // it may have been replaced under the request
	}
	if err != nil {
		w.Header().Del(ReleaseHeader)
	}
	return err
}

// ServeProject answers from the project's current release. With trustHeader a request may ask for another one in
// ReleaseHeader; set it only where requests come from nodes alone.
func (s *Server) ServeProject(w http.ResponseWriter, r *http.Request, project string, trustHeader bool) {
	if pinned := r.Header.Get(ReleaseHeader); trustHeader && pinned != "" {
		if err := s.ServeRelease(w, r, project, pinned); err != nil {
			unavailable(w, project, err)
		}
		return
	}
	err := s.serveCurrent(w, r, project)
	for i := 1; i < lookups && errors.Is(err, fs.ErrNotExist); i++ {
		err = s.serveCurrent(w, r, project) // current may have moved on, and its release been removed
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
	return s.serve(w, r, asked{project: project, deployment: current})
}

// asked is what a request is for.
type asked struct {
	project, deployment string // no deployment: a directory that may change
	// pinned is set when nodes ask for that very release, which is one of theirs and which another one has too.
	pinned bool
}

// serve answers, or returns an error when the release cannot be opened or vanished and nothing was written.
func (s *Server) serve(w http.ResponseWriter, r *http.Request, a asked) error {
	if !validProject(a.project) || !validDeployment(a.deployment) {
		return fs.ErrNotExist
	}
	root, err := s.roots.acquire(s.dir, s.dir+"/"+a.project+"/"+releasesDir+"/"+a.deployment)
	if err != nil {
		return err
	}
	defer s.roots.release(root)
	w.Header()[ReleaseHeader] = root.release
	if err = s.give(w, r, root, a); err != nil {
		s.roots.doubt(root)
	}
	return err
}

// ServeFolder answers from a directory of dir that is no project's: a site as it lies there, which may change.
func (s *Server) ServeFolder(w http.ResponseWriter, r *http.Request, name string) {
	root, err := s.roots.acquire(s.dir, filepath.Join(s.dir, name))
	if err == nil {
		defer s.roots.release(root)
		err = s.give(w, r, root, asked{project: name})
	}
	if err != nil {
		unavailable(w, name, err)
	}
}

// give answers from an open directory; the error is one of serve.
func (s *Server) give(w http.ResponseWriter, r *http.Request, root *openRoot, what asked) error {
	h := w.Header()
	h["X-Content-Type-Options"] = nosniff
	h["Cache-Control"] = askAgain
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		h.Set("Allow", "GET, HEAD")
		http.Error(w, "405 method not allowed", http.StatusMethodNotAllowed)
		return nil
	}
	a := &answer{w: w, r: r, root: root, memory: &s.roots.memory, asked: what}
	err := a.give()
	if errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err != nil {
		slog.Error("static file cannot be served", "directory", root.path, "deployment", what.deployment, "error", err)
		http.Error(w, "500 the file cannot be read", http.StatusInternalServerError)
	}
	return nil
}

func unavailable(w http.ResponseWriter, project string, err error) {
	code := errs.CodeOf(err)
	if !errors.Is(err, fs.ErrNotExist) && code != errs.NotFound && code != errs.Conflict {
		slog.Error("release cannot be opened", "project", project, "error", err)
	}
	w.Header().Del(ReleaseHeader)
	w.Header().Set("Retry-After", "1")
	http.Error(w, "503 this release is not on this node", http.StatusServiceUnavailable)
}

// answer is one request to one release.
type answer struct {
	w      http.ResponseWriter
	r      *http.Request
	root   *openRoot
	memory *memory
	asked
}

// give writes the answer; an error means that nothing was written: fs.ErrNotExist that the whole release vanished, any
// other that the disk failed.
func (a *answer) give() error {
	clean := path.Clean("/" + a.r.URL.Path)
	name := strings.TrimPrefix(clean, "/")
	slash := strings.HasSuffix(a.r.URL.Path, "/") || name == ""
	if name == "" {
		name = "."
	}
	if a.fromMemory(name, slash) {
		return nil
	}
	f, info, err := a.open(name)
	if err != nil {
		if !slash && absent(err) {
			return a.first(name, name+pageEnding)
		}
		return a.failed(err, name)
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

// directory answers with the directory's own page, or with the page that has its name.
func (a *answer) directory(name, clean string, slash bool) error {
	var pages []string
	for _, index := range indexFiles {
		pages = append(pages, path.Join(name, index))
	}
	if slash {
		return a.first(pages...)
	}
	f, _, _, err := a.openFirst(pages...)
	if err != nil {
		return a.first(append(pages, name+pageEnding)...)
	}
	_ = f.Close() // only read
	// Links in a page are relative to its directory.
	to := url.URL{Path: clean + "/", RawQuery: a.r.URL.RawQuery}
	http.Redirect(a.w, a.r, to.String(), http.StatusMovedPermanently)
	return nil
}

// first answers with the first of the files that is there.
func (a *answer) first(names ...string) error {
	f, info, name, err := a.openFirst(names...)
	if err != nil {
		return a.failed(err, names...)
	}
	defer f.Close()
	a.content(f, info, name)
	return nil
}

// content sends a file. The times on the disk tell nothing of a release, for nodes may have extracted it at different ones.
func (a *answer) content(f *os.File, info fs.FileInfo, name string) {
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
	defer a.memory.giveBack(d)
	a.send(d, a.choose(d, f), f)
}

// fromMemory answers without looking at the disk, if it can.
func (a *answer) fromMemory(name string, slash bool) bool {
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
	defer a.memory.giveBack(d)
	sent := a.choose(d, nil)
	if sent == nil || sent.body == nil {
		return false
	}
	a.send(d, sent, nil)
	return true
}
