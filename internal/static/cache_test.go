package static

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"kontiki/internal/base/testtier"
)

// held returns the memory in use, the size of the cached documents, and their number.
func (m *documentCache) held() (used, kept int64, documents int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, d := range m.order.Keys() {
		kept += d.cost
	}
	return m.used, kept, m.order.Len()
}

func TestMemoryIsBounded(t *testing.T) {
	testtier.Slow(t)
	f := files{}
	for i := range 40 {
		f[fmt.Sprintf("%d.txt", i)] = text(fmt.Sprint("file ", i), 10<<10)
	}
	s := served(t, f)
	m := s.roots.memory
	m.most = 100 << 10
	var wg sync.WaitGroup
	for worker := range 4 {
		wg.Go(func() {
			for i := range 200 {
				name, accept := fmt.Sprintf("%d.txt", (i*7+worker)%40), []string{"identity", "gzip", "zstd"}[i%3]
				if w := get(s, "GET", "/"+name, "D", "Accept-Encoding", accept); w.Code != 200 || accept == "identity" && w.Body.String() != f[name] {
					t.Errorf("%s as %s: %d", name, accept, w.Code)
				}
			}
		})
	}
	wg.Wait()
	used, kept, documents := m.held()
	if used > m.most || used != kept || documents < 5 {
		t.Errorf("%d bytes are used, %d by %d documents", used, kept, documents)
	}
	s.Close()
	if used, _, documents := m.held(); used != 0 || documents != 0 {
		t.Errorf("after the end %d bytes are used by %d documents", used, documents)
	}
}

// stuck is a client that reads nothing until it is released.
type stuck struct {
	http.ResponseWriter
	writing chan<- struct{}
	free    <-chan struct{}
}

func (s stuck) Write(b []byte) (int, error) {
	s.writing <- struct{}{}
	<-s.free
	return s.ResponseWriter.Write(b)
}

// Content being sent to slow clients counts towards the memory limit until they have received it. Other clients are
// then served from disk.
func TestSlowClientsDoNotMakeMemoryGrow(t *testing.T) {
	f := files{}
	for i := range 20 {
		f[fmt.Sprintf("%d.txt", i)] = text(fmt.Sprint("file ", i), 10<<10)
	}
	s := served(t, f)
	m := s.roots.memory
	m.most = 50 << 10
	writing, free := make(chan struct{}), make(chan struct{})
	var wg sync.WaitGroup
	for i := range 20 {
		wg.Go(func() {
			w := httptest.NewRecorder()
			name := fmt.Sprintf("/%d.txt", i)
			if err := s.ServeRelease(stuck{w, writing, free}, httptest.NewRequest("GET", name, nil), "p", "D"); err != nil || w.Body.String() != f[strings.TrimPrefix(name, "/")] {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	for range 20 {
		<-writing
	}
	if used, _, _ := m.held(); used > m.most || used == 0 {
		t.Errorf("%d bytes are used", used)
	}
	go func() {
		for range writing { // responses from disk write more than once
		}
	}()
	close(free)
	wg.Wait()
	close(writing)
	if used, kept, _ := m.held(); used != kept {
		t.Errorf("%d bytes are used, %d kept", used, kept)
	}
}
