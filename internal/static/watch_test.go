package static

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// notified collects the projects that a watch reports.
type notified struct {
	mu  sync.Mutex
	all map[string]int
}

func (w *notified) take(projects []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range projects {
		w.all[p]++
	}
}

// await waits until the project is reported, and clears the earlier reports.
func (w *notified) await(t *testing.T, project string) {
	t.Helper()
	deadline := time.After(time.Minute)
	for {
		w.mu.Lock()
		found := w.all[project] > 0
		if found {
			w.all = map[string]int{}
		}
		w.mu.Unlock()
		if found {
			return
		}
		select {
		case <-time.After(5 * time.Millisecond):
		case <-deadline:
			t.Fatalf("project %s is not told", project)
		}
	}
}

// putSite creates a site's release, links and files by hand.
func putSite(t *testing.T, data, project, deployment string) {
	t.Helper()
	dir := filepath.Join(data, "static", project, "releases", deployment)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "index.html"), []byte("x"), 0o644); err != nil {
		t.Fatal(err)
	}
	for link, target := range map[string]string{filepath.Join(data, "static", project, "current"): "releases/" + deployment,
		filepath.Join(data, "www", project): webrootTarget(project)} {
		if err := os.Symlink(target, link); err != nil {
			t.Fatal(err)
		}
	}
}

// Any change to a live site is reported promptly, and changes to other sites are not. A path that does not exist at
// first is watched as soon as it appears.
func TestWatch(t *testing.T) {
	data := t.TempDir()
	s, err := Open(data, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	putSite(t, data, "blog", "R1")
	putSite(t, data, "other", "R9")
	ctx, cancel := context.WithCancel(context.Background())
	seen, done := &notified{all: map[string]int{}}, make(chan error, 1)
	go func() {
		done <- s.Watch(ctx, func() map[string]string { return map[string]string{"blog": "R1", "late": "R2"} }, seen.take)
	}()
	site := filepath.Join(data, "static", "blog")
	seen.await(t, "blog") // when the watch starts
	for what, harm := range map[string]func() error{
		"current": func() error { // restore the link, so that polling reports none of these changes
			link := filepath.Join(site, "current")
			return errors.Join(os.Remove(link), os.Symlink("releases/R1", link))
		},
		"webroot": func() error { return os.Remove(filepath.Join(data, "www", "blog")) },
		"page": func() error {
			return os.WriteFile(filepath.Join(site, "releases", "R1", "index.html"), []byte("y"), 0o644)
		},
		"mode": func() error { return os.Chmod(filepath.Join(site, "releases", "R1", "index.html"), 0o600) },
	} {
		if err := harm(); err != nil {
			t.Fatal(what, err)
		}
		seen.await(t, "blog")
		if err := os.Remove(filepath.Join(data, "static", "other", "current")); err != nil && !os.IsNotExist(err) {
			t.Fatal(err)
		}
	}
	putSite(t, data, "late", "R2")
	seen.await(t, "late")
	if err := os.RemoveAll(filepath.Join(data, "static", "late")); err != nil {
		t.Fatal(err)
	}
	seen.await(t, "late")
	seen.mu.Lock()
	if seen.all["other"] > 0 {
		t.Error("what does not serve was told")
	}
	seen.mu.Unlock()
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// Switching to a new release causes one check of its files, and no second one for the link.
func TestWatchIgnoresItsOwnSwitch(t *testing.T) {
	data := t.TempDir()
	s, err := Open(data, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	putSite(t, data, "blog", "R1")
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	live := "R1"
	w := &watch{sites: s, served: func() map[string]string { return map[string]string{"blog": live} }, fd: fd, found: map[string]bool{},
		paths: map[string]int{}, wds: map[int]place{}}
	reported := func(change error) bool {
		t.Helper()
		clear(w.found)
		events := make([]byte, 4096)
		n, err := unix.Read(fd, events) // the kernel queues an event before the call that causes it returns
		if err := errors.Join(change, err); err != nil {
			t.Fatal(err)
		}
		w.take(events[:n])
		return w.found["blog"]
	}
	w.poll()
	if reported(errors.Join(os.Mkdir(filepath.Join(s.releases("blog"), "R2"), 0o755), s.EnsureCurrent(t.Context(), "blog", "R2"))) {
		t.Error("the switch was reported")
	}
	live = "R2"
	if w.poll(); !w.found["blog"] {
		t.Error("the new release was not reported")
	}
	other := filepath.Join(s.project("blog"), ".other")
	if !reported(errors.Join(os.Symlink("releases/R1", other), os.Rename(other, filepath.Join(s.project("blog"), currentLink)))) {
		t.Error("another program's switch was not reported")
	}
}

// Without inotify, the links are still polled.
func TestWatchByPolling(t *testing.T) {
	data := t.TempDir()
	s, err := Open(data, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	putSite(t, data, "blog", "R1")
	w := &watch{sites: s, served: func() map[string]string { return map[string]string{"blog": "R1"} }, fd: -1, found: map[string]bool{},
		paths: map[string]int{}, wds: map[int]place{}}
	if w.poll(); len(w.found) != 0 {
		t.Errorf("found %v", w.found)
	}
	for _, target := range []string{"releases/R7", "../other/releases/R1", ""} {
		link := filepath.Join(data, "static", "blog", "current")
		if err := os.Remove(link); err != nil && !os.IsNotExist(err) {
			t.Fatal(err)
		}
		if target != "" {
			if err := os.Symlink(target, link); err != nil {
				t.Fatal(err)
			}
		}
		clear(w.found)
		if w.poll(); !slices.Equal(keysOf(w.found), []string{"blog"}) {
			t.Errorf("of a link to %q found %v", target, w.found)
		}
	}
}

func keysOf(m map[string]bool) (keys []string) {
	for k := range m {
		keys = append(keys, k)
	}
	return keys
}
