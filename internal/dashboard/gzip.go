package dashboard

import (
	"compress/gzip"
	"net/http"
	"strings"
	"sync"
)

// acceptsGzip reports whether the client accepts gzip.
func acceptsGzip(r *http.Request) bool {
	for kind := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		if name, rank, _ := strings.Cut(strings.TrimSpace(kind), ";"); name == "gzip" {
			return strings.TrimRight(strings.TrimSpace(rank), "0.") != "q="
		}
	}
	return false
}

// gzipWriters pools gzip writers, because creating a writer allocates more memory than rendering a page.
var gzipWriters = sync.Pool{New: func() any {
	z, err := gzip.NewWriterLevel(nil, gzip.BestSpeed)
	if err != nil {
		panic(err) // cannot fail: the compression level is a constant
	}
	return z
}}

// writePage writes a page, using gzip if compressed is true.
func writePage(w http.ResponseWriter, content []byte, compressed bool) {
	if compressed {
		compress(w, content)
		return
	}
	_, _ = w.Write(content) // fails only if the client has disconnected
}

func compress(w interface{ Write([]byte) (int, error) }, content []byte) {
	z := gzipWriters.Get().(*gzip.Writer)
	defer gzipWriters.Put(z)
	z.Reset(w)
	_, _ = z.Write(content) // fails only if the client has disconnected
	_ = z.Close()
}
