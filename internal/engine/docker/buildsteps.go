package docker

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// stepList is a file that records a build's steps as they start and end, so that its cache entries can be identified
// even if the node stops mid-build. A power failure may lose the end of the file.
type stepList struct {
	file   *os.File
	mu     sync.Mutex
	failed error // the first write error
}

// builtSteps is the content of a stepList file.
type builtSteps struct {
	file     string
	project  string
	steps    []span
	underWay bool // the build is running in this process
}

func (e *Engine) stepsDir() string { return filepath.Join(e.cfg.DataDir, "docker", "build-steps") }

// beginSteps creates the step list for a build of the project.
func (e *Engine) beginSteps(project string) (*stepList, error) {
	err := os.MkdirAll(e.stepsDir(), 0o700)
	var file *os.File
	e.cache.mu.Lock()
	defer e.cache.mu.Unlock()
	if err == nil {
		file, err = os.CreateTemp(e.stepsDir(), project+".*")
	}
	if err != nil {
		return nil, fmt.Errorf("record the build's steps: %w", err)
	}
	if e.cache.lists == nil {
		e.cache.lists = map[string]bool{}
	}
	e.cache.lists[file.Name()] = true
	return &stepList{file: file}, nil
}

// endSteps closes a step list, so that its steps can be matched against the cache.
func (e *Engine) endSteps(l *stepList) error {
	e.cache.mu.Lock()
	defer e.cache.mu.Unlock()
	delete(e.cache.lists, l.file.Name())
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := errors.Join(l.failed, l.file.Close()); err != nil {
		return fmt.Errorf("record the build's steps: %w", err)
	}
	return nil
}

// add appends the step's current state.
func (l *stepList) add(s span) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failed != nil {
		return
	}
	text, err := json.Marshal(s)
	if err == nil {
		_, err = l.file.Write(append(text, '\n'))
	}
	l.failed = err
}

// listedSteps reads the step lists that have not been matched against the cache yet.
func (e *Engine) listedSteps() (all []builtSteps, err error) {
	files, err := filepath.Glob(filepath.Join(e.stepsDir(), "*"))
	for _, name := range files {
		e.cache.mu.Lock()
		underWay := e.cache.lists[name]
		e.cache.mu.Unlock()
		text, readErr := os.ReadFile(name)
		if readErr != nil {
			err = errors.Join(err, readErr)
			continue
		}
		project, _, _ := strings.Cut(filepath.Base(name), ".")
		all = append(all, builtSteps{file: name, project: project, steps: readSteps(text), underWay: underWay})
	}
	return all, err
}

// readSteps returns the listed steps that were not cached. An interrupted step counts as failed, and as having run
// until the build's last recorded activity.
func readSteps(text []byte) (steps []span) {
	var last time.Time
	for line := range bytes.Lines(text) {
		var s span
		if json.Unmarshal(line, &s) != nil {
			continue // a truncated line
		}
		last = later(last, later(s.From, s.To))
		steps = slices.DeleteFunc(steps, func(b span) bool { return b.Name == s.Name && b.From.Equal(s.From) })
		if !s.Cached {
			steps = append(steps, s)
		}
	}
	for i, s := range steps {
		if s.To.IsZero() {
			steps[i].To, steps[i].Failed = last.Add(cacheSlack), true
		}
	}
	return steps
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
