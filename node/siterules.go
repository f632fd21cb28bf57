package node

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"sync"

	"kontiki/fsm"
	"kontiki/internal/base/lock"
	"kontiki/internal/ingress"
	"kontiki/internal/ingress/rules"
)

const (
	mostSiteRules = 32 << 20 // memory limit in bytes for the rules of all sites
	siteCost      = 200      // fixed overhead in bytes per site
)

// siteRules applies the rules in a site's _redirects and _headers files. A release is immutable, so its rules are
// parsed once and cached up to mostSiteRules.
type siteRules struct {
	files   ingress.Local // serves files without applying rules
	reading lock.Locks    // by deployment

	mu    sync.Mutex
	known map[string]readRules // by deployment
	bytes int
}

type readRules struct {
	site  *rules.Site
	bytes int
}

func newSiteRules(files ingress.Local) *siteRules {
	return &siteRules{files: files, known: map[string]readRules{}}
}

// serve serves a request to a site, applying its rules if it has any. If it returns an error, nothing was written.
func (s *siteRules) serve(w http.ResponseWriter, r *http.Request, d *fsm.Deployment, give rules.Give) error {
	if s == nil || d == nil || d.Artifact == nil || !d.Artifact.Rules {
		return give(w, r, true)
	}
	site, err := s.of(r.Context(), d)
	if err != nil {
		return err
	}
	return site.Serve(w, r, give)
}

// of returns the rules of a site on this node.
func (s *siteRules) of(ctx context.Context, d *fsm.Deployment) (*rules.Site, error) {
	if site := s.recall(d.ID); site != nil {
		return site, nil
	}
	release, err := s.reading.Alone(ctx, d.ID, nil)
	if err != nil {
		return nil, fmt.Errorf("wait for the rules of release %s: %w", d.ID, err)
	}
	defer release()
	if site := s.recall(d.ID); site != nil { // a concurrent request has loaded them
		return site, nil
	}
	var texts [2]string
	for i, name := range []string{rules.RedirectsFile, rules.HeadersFile} {
		text, err := s.read(ctx, d, name)
		if err != nil {
			return nil, fmt.Errorf("read %s of release %s: %w", name, d.ID, err)
		}
		texts[i] = text
	}
	site, _ := rules.ReadSite(texts[0], texts[1]) // invalid lines were reported at build time
	s.keep(d.ID, readRules{site, siteCost + site.Size()})
	return site, nil
}

// recall returns the cached rules, or nil.
func (s *siteRules) recall(deployment string) *rules.Site {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.known[deployment].site
}

// read returns the content of a file in a release's root directory, or "" if it does not exist.
func (s *siteRules) read(ctx context.Context, d *fsm.Deployment, name string) (string, error) {
	r := (&http.Request{Method: http.MethodGet, URL: &url.URL{Path: "/" + name}, Header: http.Header{}}).WithContext(ctx)
	file := &fileText{header: http.Header{}}
	if err := s.files.ServeRelease(file, r, d.Project, d.ID); err != nil {
		return "", err
	}
	switch file.status {
	case http.StatusOK:
		return file.text.String(), nil
	case http.StatusNotFound:
		return "", nil
	}
	return "", fmt.Errorf("status %d", file.status)
}

func (s *siteRules) keep(deployment string, read readRules) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes += read.bytes - s.known[deployment].bytes
	s.known[deployment] = read
	for other, x := range s.known {
		if s.bytes <= mostSiteRules {
			return
		}
		if other != deployment {
			delete(s.known, other)
			s.bytes -= x.bytes
		}
	}
}

// fileText is an http.ResponseWriter that buffers the body, up to the size limit of a rules file.
type fileText struct {
	header http.Header
	status int
	text   bytes.Buffer
}

func (f *fileText) Header() http.Header { return f.header }

func (f *fileText) WriteHeader(status int) { f.status = cmp.Or(f.status, status) }

func (f *fileText) Write(b []byte) (int, error) {
	f.WriteHeader(http.StatusOK)
	f.text.Write(b[:min(len(b), rules.MaxFileBytes+1-f.text.Len())])
	return len(b), nil
}
