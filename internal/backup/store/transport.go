package store

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"time"

	"github.com/minio/minio-go/v7"

	"kontiki/internal/base/watchdog"
)

// transport returns a copy of http.DefaultTransport with its own connections. Without pings, every retry over HTTP/2 would use the same
// connection, even if a NAT has silently dropped it.
func transport() *http.Transport {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.HTTP2 = &http.HTTP2Config{SendPingTimeout: 15 * time.Second, PingTimeout: 15 * time.Second}
	return t
}

// stallLimit is how long a request may make no progress. It is long, because some services are silent while they assemble a large upload.
// Downloads and listings have shorter limits.
const stallLimit = 5 * time.Minute

func limitStalls(next http.RoundTripper) http.RoundTripper {
	return watchdog.Transport{Next: next, Limit: stallLimit, Error: func(*http.Request) error { return fmt.Errorf("no response for %s", stallLimit) }}
}

// checkResponses is a transport that turns a response into an error if the library would mistake it for missing data.
// The library reads any document, such as a proxy's maintenance page, as an empty listing, and any 404 as a missing bucket
// or file. This package sends no HEAD requests, because their 404 has no body that could show its origin.
type checkResponses struct{ next http.RoundTripper }

var listingRoot = regexp.MustCompile(`<(\w+:)?List(Bucket|Objects)`)

// RoundTrip implements http.RoundTripper.
func (t checkResponses) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := t.next.RoundTrip(r)
	query := r.URL.Query()
	if err != nil || r.Method == http.MethodGet && query.Has("uploads") { // not all services list incomplete uploads; see cleanUp
		return res, err
	}
	listing := res.StatusCode == http.StatusOK && query.Has("delimiter")
	if !listing && res.StatusCode != http.StatusNotFound {
		return res, nil
	}
	defer res.Body.Close()
	const maxPage = 32 << 20 // bytes
	page, err := io.ReadAll(io.LimitReader(res.Body, maxPage))
	switch {
	case err != nil:
		return nil, err
	case listing && !listingRoot.Match(page):
		res.StatusCode, page = http.StatusBadRequest, []byte("<Error><Code>InvalidResponse</Code><Message>the response is not an S3 listing</Message></Error>")
	case !listing && xml.Unmarshal(page, new(minio.ErrorResponse)) != nil: // the library retries a RequestError, even in the lookup of the region
		res.StatusCode, page = http.StatusBadGateway, []byte("<Error><Code>RequestError</Code><Message>the endpoint returned 404 Not Found without an S3 error; it may be a proxy whose upstream is down</Message></Error>")
	}
	res.Body = io.NopCloser(bytes.NewReader(page))
	return res, nil
}
