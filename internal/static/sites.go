package static

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/lock"
)

const (
	releasesDir = "releases"
	currentLink = "current"
	tempPrefix  = ".tmp-"   // a release being extracted
	oldPrefix   = ".old-"   // something being deleted
	linkPrefix  = ".link-"  // a link about to be renamed
	asidePrefix = ".aside-" // a file that Kontiki did not create and moved out of the way; never touched again
)

// Syncer makes files durable. Begin returns a function that syncs the writes that follow, and fails if any of them may be lost.
type Syncer interface {
	Begin() func(context.Context) error
}

// Sites manages the releases and links in one data directory.
type Sites struct {
	static  string // <data>/static
	www     string // <data>/www
	syncer  Syncer
	server  *Server
	locks   lock.Locks
	durable syncedPaths
}

// Open creates the directories and removes the leftovers of a killed process.
func Open(dataDir string, syncer Syncer) (*Sites, error) {
	s := &Sites{static: filepath.Join(dataDir, "static"), www: filepath.Join(dataDir, "www"), syncer: syncer}
	for _, dir := range []string{s.static, s.www} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return nil, disk.Error(err, "create %s", dir)
		}
	}
	if err := s.removeLeftovers(); err != nil {
		return nil, err
	}
	s.server = NewServer(s.static)
	s.server.roots.notified = true
	return s, nil
}

// Server returns the server for these sites in this process.
func (s *Sites) Server() *Server { return s.server }

// Close closes the server's open directories.
func (s *Sites) Close() { s.server.Close() }

func (s *Sites) removeLeftovers() error {
	if err := removeAll(s.static, oldPrefix); err != nil {
		return err
	}
	if err := removeAll(s.www, linkPrefix); err != nil {
		return err
	}
	projects, err := s.Projects()
	if err != nil {
		return err
	}
	for _, p := range projects {
		if err := removeAll(filepath.Join(s.static, p), linkPrefix); err != nil {
			return err
		}
		ok, err := realDir(s.releases(p))
		if err == nil && ok {
			err = removeAll(s.releases(p), tempPrefix, oldPrefix)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Projects returns the sorted names of all projects that have a directory here.
func (s *Sites) Projects() ([]string, error) {
	entries, err := os.ReadDir(s.static)
	if err != nil {
		return nil, fmt.Errorf("failed to list projects: %w", err)
	}
	var names []string
	for _, e := range entries {
		if e.IsDir() && validProject(e.Name()) {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

func (s *Sites) project(project string) string  { return filepath.Join(s.static, project) }
func (s *Sites) releases(project string) string { return filepath.Join(s.static, project, releasesDir) }

// lockProject validates the names and locks the project. The caller must call leave to unlock the project.
func (s *Sites) lockProject(ctx context.Context, project string, deployments ...string) (leave func(), err error) {
	if err := checkNames(project, deployments...); err != nil {
		return nil, err
	}
	if leave, err = s.locks.Exclusive(ctx, project, nil); err != nil {
		return nil, fmt.Errorf("failed to wait for the lock on project %s: %w", project, err)
	}
	return leave, nil
}

func checkNames(project string, deployments ...string) error {
	if !validProject(project) {
		return errs.New(errs.Invalid, "%+q is not a project name", project).WithField("project").
			WithHint("use 1 to 63 lower-case letters, digits and hyphens, not starting with a hyphen")
	}
	for _, d := range deployments {
		if !validDeployment(d) {
			return errs.New(errs.Invalid, "%+q is not a deployment ID", d).WithField("deployment").
				WithHint("use 1 to 64 letters and digits")
		}
	}
	return nil
}

func validProject(name string) bool {
	return len(name) >= 1 && len(name) <= 63 && name[0] != '-' && only(name, func(c byte) bool {
		return c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || c == '-'
	})
}

func validDeployment(id string) bool {
	return len(id) >= 1 && len(id) <= 64 && only(id, func(c byte) bool {
		return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
	})
}

func only(s string, allowed func(byte) bool) bool {
	for i := range len(s) {
		if !allowed(s[i]) {
			return false
		}
	}
	return true
}

// realDir reports whether path is a directory and not a link to one.
func realDir(path string) (bool, error) {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("failed to stat directory: %w", err)
	}
	return info.IsDir(), nil
}

// ensureDir creates a directory, moving aside anything else at that path.
func ensureDir(path string) error {
	info, err := os.Lstat(path)
	if err == nil && info.IsDir() {
		return nil
	}
	if err == nil {
		err = moveAside(path)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("failed to stat directory: %w", err)
	}
	if err := os.Mkdir(path, 0o755); err != nil {
		return disk.Error(err, "create directory")
	}
	if err := os.Chmod(path, 0o755); err != nil { // ignore the umask: servers that run as other users must read the directory
		return fmt.Errorf("failed to create directory: %w", err)
	}
	return disk.SyncDir(filepath.Dir(path))
}

func moveAside(path string) error {
	dir, base := filepath.Split(path)
	if err := os.Rename(path, filepath.Join(dir, asidePrefix+base+"-"+rand.Text())); err != nil {
		return disk.Error(err, "move an unexpected file aside")
	}
	return nil
}

// removeAll removes the entries of dir whose names start with one of the prefixes.
func removeAll(dir string, prefixes ...string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("failed to list leftover temporary files: %w", err)
	}
	for _, e := range entries {
		for _, p := range prefixes {
			if strings.HasPrefix(e.Name(), p) {
				if err := removeTree(filepath.Join(dir, e.Name())); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// removeTree removes a directory, even if it has read-only subdirectories. It does not follow links.
func removeTree(path string) error {
	if os.RemoveAll(path) == nil {
		return nil
	}
	_ = filepath.WalkDir(path, func(p string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			return os.Chmod(p, 0o700)
		}
		return nil // RemoveAll below reports any remaining problem
	})
	if err := os.RemoveAll(path); err != nil {
		return fmt.Errorf("failed to remove directory: %w", err)
	}
	return nil
}
