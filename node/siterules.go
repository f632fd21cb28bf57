package node

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path"
	"sync"

	"kontiki/fsm"
	"kontiki/internal/base/lock"
	"kontiki/internal/ingress"
	"kontiki/internal/ingress/rules"
	"kontiki/internal/source"
)

const (
	mostSiteRules = 32 << 20 // bytes that the rules of all sites may take in memory
	siteCost      = 200      // bytes that those of one take besides
)

// siteRules applies the rules that sites bring in their files _redirects and _headers. It reads them of a release once, which never
// changes, and keeps what was read as long as there is room.
type siteRules struct {
	files   ingress.Local // shows them as they are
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

// serve answers a request to a site within its rules, if it has some. An error means that nothing was written.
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

// of gives the rules of a site that is on this node.
func (s *siteRules) of(ctx context.Context, d *fsm.Deployment) (*rules.Site, error) {
	if site := s.recall(d.ID); site != nil {
		return site, nil
	}
	release, err := s.reading.Alone(ctx, d.ID, nil)
	if err != nil {
		return nil, fmt.Errorf("wait for the rules of release %s: %w", d.ID, err)
	}
	defer release()
	if site := s.recall(d.ID); site != nil { // a request beside it has read them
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
	site, _ := rules.ReadSite(texts[0], texts[1]) // what is not understood was said when it was built
	s.keep(d.ID, readRules{site, siteCost + site.Size()})
	return site, nil
}

// recall gives rules that are kept, nil for others.
func (s *siteRules) recall(deployment string) *rules.Site {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.known[deployment].site
}

// read gives a file at the top of a release, "" when the release has none of the name.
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

// fileText takes an answer as a text, and no more of it than is used.
type fileText struct {
	header http.Header
	status int
	text   bytes.Buffer
}

func (f *fileText) Header() http.Header { return f.header }

func (f *fileText) WriteHeader(status int) { f.status = cmp.Or(f.status, status) }

func (f *fileText) Write(b []byte) (int, error) {
	f.WriteHeader(http.StatusOK)
	f.text.Write(b[:min(len(b), rules.MostFileBytes+1-f.text.Len())])
	return len(b), nil
}

// ruleFiles gives the entries of a site's archive that have its rules, by the names of their files.
func ruleFiles(site source.Manifest) map[string]string {
	var found map[string]string
	for _, f := range site.Files {
		if f.Path == rules.RedirectsFile || f.Path == rules.HeadersFile {
			if found == nil {
				found = map[string]string{}
			}
			found[f.Path] = cmp.Or(f.From, path.Join(site.Root, f.Path))
		}
	}
	return found
}

// unreadRules names the lines of a site's rules that are not understood.
func unreadRules(ctx context.Context, archive *os.File, format source.Format, site source.Manifest) ([]string, error) {
	entries, texts := ruleFiles(site), map[string]string{}
	limits := source.DefaultLimits
	limits.Links = true // as the site was found
	err := source.Walk(ctx, archive, format, limits, func(e source.Entry, r io.Reader) error {
		for name, entry := range entries {
			if e.Name != entry {
				continue
			}
			text, err := io.ReadAll(io.LimitReader(r, rules.MostFileBytes+1))
			if err != nil {
				return err
			}
			texts[name] = string(text)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	_, notes := rules.ReadSite(texts[rules.RedirectsFile], texts[rules.HeadersFile])
	return notes, nil
}
