package static

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// pollInterval is the interval for checking every project's current link and adding new watches.
	pollInterval = 2 * time.Second
	// maxWatches limits the inotify watches; further projects are only polled.
	maxWatches = 6000
	// gather is how long events are batched before they are reported.
	gather = 20 * time.Millisecond

	watched = unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVED_FROM | unix.IN_MOVED_TO | unix.IN_CLOSE_WRITE | unix.IN_ATTRIB |
		unix.IN_DELETE_SELF | unix.IN_MOVE_SELF | unix.IN_ONLYDIR | unix.IN_DONT_FOLLOW | unix.IN_EXCL_UNLINK
)

// Watch reports which served projects may have changed on disk, until ctx is done. It watches their webroot and current
// links, their release directories and the top-level files of the live release. The served callback returns the live
// deployment of each project. The changed callback is called from one goroutine, also for most of this process's own changes.
// Without inotify, Watch still polls the current links every two seconds, and returns the inotify error when it stops.
func (s *Sites) Watch(ctx context.Context, served func() map[string]string, changed func(projects []string)) error {
	w := &watch{sites: s, served: served, found: map[string]bool{}, paths: map[string]int{}, wds: map[int]place{}}
	var failed error
	if w.fd, failed = unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK); failed != nil {
		w.fd = -1
		failed = fmt.Errorf("failed to watch files: %w", failed)
	}
	events := make(chan []byte)
	if w.fd >= 0 {
		f := os.NewFile(uintptr(w.fd), "inotify")
		done := make(chan struct{})
		go func() { defer close(done); read(ctx, f, events) }()
		defer func() { _ = f.Close(); <-done }() // closing f stops the reader
	}
	w.run(ctx, events, changed)
	return failed
}

// read forwards inotify events until the file is closed.
func read(ctx context.Context, f *os.File, events chan<- []byte) {
	for {
		b := make([]byte, 64<<10)
		n, err := f.Read(b)
		if err != nil {
			return
		}
		select {
		case events <- b[:n]:
		case <-ctx.Done():
			return
		}
	}
}

// place is a watched directory and the project that it belongs to. project is "" for the two top-level directories,
// static and www.
type place struct{ path, project string }

type watch struct {
	sites  *Sites
	served func() map[string]string
	fd     int               // -1 without inotify
	serves map[string]string // the last result of served
	found  map[string]bool
	paths  map[string]int // watch descriptors by path
	wds    map[int]place
	full   bool   // the kernel's watch limit was reached
	flip   uint32 // the cookie of the last rename by switchCurrent
}

func (w *watch) run(ctx context.Context, events <-chan []byte, changed func([]string)) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	w.poll()
	var tell <-chan time.Time
	for {
		if len(w.found) > 0 && tell == nil {
			tell = time.After(gather)
		}
		select {
		case b := <-events:
			w.take(b)
		case <-tick.C:
			w.poll()
		case <-tell:
			tell = nil
			changed(slices.Sorted(maps.Keys(w.found)))
			clear(w.found)
		case <-ctx.Done():
			return
		}
	}
}

// poll checks every project's current link, and adds and removes watches as needed.
func (w *watch) poll() {
	served := w.served()
	w.serves = served
	wanted := map[string]string{w.sites.www: "", w.sites.static: ""}
	for project, deployment := range served {
		if target, err := os.Readlink(filepath.Join(w.sites.project(project), currentLink)); err != nil || target != filepath.Join(releasesDir, deployment) {
			w.found[project] = true
		}
		wanted[w.sites.project(project)] = project
		wanted[w.sites.releases(project)] = project
		wanted[filepath.Join(w.sites.releases(project), deployment)] = project
	}
	for path, wd := range w.paths {
		if _, still := wanted[path]; !still {
			w.drop(wd, true)
		}
	}
	w.full = false
	for path, project := range wanted {
		w.add(path, project)
	}
}

func (w *watch) add(path, project string) {
	if _, known := w.paths[path]; known || w.fd < 0 || w.full || len(w.paths) >= maxWatches {
		return
	}
	wd, err := unix.InotifyAddWatch(w.fd, path, watched)
	if err != nil {
		w.full = errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.ENOMEM)
		return // a missing directory is detected by polling or by the caller
	}
	if old, known := w.wds[wd]; known {
		delete(w.paths, old.path)
	}
	w.paths[path], w.wds[wd] = wd, place{path, project}
	if project != "" {
		w.found[project] = true // report the project, because the directory may have changed before the watch was added
	}
}

func (w *watch) drop(wd int, remove bool) {
	delete(w.paths, w.wds[wd].path)
	delete(w.wds, wd)
	if remove {
		_, _ = unix.InotifyRmWatch(w.fd, uint32(wd)) // the kernel may have removed it already
	}
}

// take parses inotify events.
func (w *watch) take(b []byte) {
	for len(b) >= unix.SizeofInotifyEvent {
		wd, mask, length := int(int32(binary.NativeEndian.Uint32(b))), binary.NativeEndian.Uint32(b[4:]), int(binary.NativeEndian.Uint32(b[12:]))
		end := unix.SizeofInotifyEvent + length
		if end > len(b) {
			return
		}
		w.event(wd, mask, binary.NativeEndian.Uint32(b[8:]), strings.TrimRight(string(b[unix.SizeofInotifyEvent:end]), "\x00"))
		b = b[end:]
	}
}

func (w *watch) event(wd int, mask, cookie uint32, name string) {
	if mask&unix.IN_Q_OVERFLOW != 0 {
		for project := range w.serves {
			w.found[project] = true
		}
		return
	}
	at, known := w.wds[wd]
	if !known {
		return
	}
	if mask&(unix.IN_IGNORED|unix.IN_DELETE_SELF|unix.IN_MOVE_SELF) != 0 {
		w.drop(wd, mask&unix.IN_MOVE_SELF != 0)
	}
	project := at.project
	switch {
	case mask&unix.IN_MOVED_FROM != 0 && name == tempLink(currentLink):
		w.flip = cookie
		return
	case mask&unix.IN_MOVED_TO != 0 && name == currentLink && cookie == w.flip:
		return // the release is checked once, when the next poll starts to watch it
	case strings.HasPrefix(name, "."): // ignore Kontiki's own temporary files
		return
	case project != "" && mask&(unix.IN_CREATE|unix.IN_MOVED_TO) != 0 && at.path == w.sites.releases(project) && name != w.serves[project]:
		return // a new release does not affect the live one
	case project == "":
		project = name
	}
	if project != "" && w.serves[project] != "" {
		w.found[project] = true
	}
}
