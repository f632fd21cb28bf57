package store_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/internal/backup/store"
)

func s3Error(w http.ResponseWriter, status int, code, more string) bool {
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message>%s</Error>", code, more)
	return true
}

var authorization = regexp.MustCompile(`Credential=key/(\S+), ?SignedHeaders=(\S+), ?Signature=(\w+)`)

// signedFor returns the region of a request whose Signature Version 4 is valid for the path as it was sent, or "".
func signedFor(r *http.Request) string {
	m := authorization.FindStringSubmatch(r.Header.Get("Authorization"))
	if m == nil {
		return ""
	}
	r.Header.Set("Host", r.Host)
	canonical := r.Method + "\n" + r.URL.EscapedPath() + "\n" + strings.ReplaceAll(r.URL.Query().Encode(), "+", "%20") + "\n"
	for name := range strings.SplitSeq(m[2], ";") {
		canonical += name + ":" + r.Header.Get(name) + "\n"
	}
	canonical += "\n" + m[2] + "\n" + r.Header.Get("X-Amz-Content-Sha256")
	scope, key := strings.Split(m[1], "/"), []byte("AWS4secret")
	for _, part := range append(scope, fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", r.Header.Get("X-Amz-Date"), m[1], sha256.Sum256([]byte(canonical)))) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(part))
		key = mac.Sum(nil)
	}
	if fmt.Sprintf("%x", key) != m[3] {
		return ""
	}
	return scope[1]
}

// The service verifies signatures, is in a region that the client must discover, and has Object Lock enabled.
func TestBackupToStrictService(t *testing.T) {
	for configured, served := range map[string]string{"": "", "/storage/v1/s3/": "/storage/v1/s3", "/backups": ""} {
		t.Run(configured, func(t *testing.T) {
			p := inBucket(t, func(w http.ResponseWriter, r *http.Request) bool {
				region := signedFor(r)
				path, below := strings.CutPrefix(r.URL.Path, served)
				switch {
				case !below:
					return s3Error(w, http.StatusNotFound, "NotFound", "")
				case region == "":
					return s3Error(w, http.StatusForbidden, "SignatureDoesNotMatch", "")
				case region != "fr-par":
					return s3Error(w, http.StatusBadRequest, "AuthorizationHeaderMalformed", "<Region>fr-par</Region>")
				case r.Method == http.MethodPut && r.Header.Get("Content-Md5") == "":
					return s3Error(w, http.StatusBadRequest, "InvalidRequest", "")
				}
				r.URL.Path, r.URL.RawPath = path, ""
				return false
			})
			p.Endpoint += configured
			s := open(t, p.Destination)
			if _, err := s.Put(t.Context(), "02:30 ä.age", 0, write); err != nil || p.list()["02:30 ä.age"] != int64(len(content)) {
				t.Fatalf("%v, and the bucket has %v", err, p.list())
			}
			if err := s.Remove(t.Context(), "02:30 ä.age"); err != nil || len(p.list()) != 0 {
				t.Errorf("%v, and the bucket has %v", err, p.list())
			}
			b, err := store.OpenBucket(p.Destination, "backups")
			if err == nil {
				err = b.Write(t.Context(), "dir/file", content)
			}
			if err != nil {
				t.Fatal(err)
			}
			if entries, err := b.List(t.Context(), "dir", time.Minute); err != nil || len(entries) != 1 {
				t.Errorf("listed %+v, %v", entries, err)
			}
		})
	}
}

func TestRedirectByTheServiceIsExplained(t *testing.T) {
	p := inBucket(t, func(w http.ResponseWriter, r *http.Request) bool {
		http.Redirect(w, r, "https://"+r.Host+r.URL.Path, http.StatusMovedPermanently)
		return true
	})
	if _, err := open(t, p.Destination).Put(t.Context(), "a.age", 0, write); err == nil || !strings.Contains(errs.From(err).Hint, "Set the https:// endpoint") {
		t.Errorf("%v", err)
	}
}

// A listing is either complete or an error.
func TestListingsOfFaultyServices(t *testing.T) {
	const truncated = "<ListBucketResult><IsTruncated>true</IsTruncated>%s<Contents><Key>dir/a</Key></Contents></ListBucketResult>"
	for name, c := range map[string]struct {
		v2, v1   string // the responses to the two versions of the request, or "" for a correct one
		complete bool
	}{
		"pages":                 {complete: true},
		"no continuation token": {v2: fmt.Sprintf(truncated, ""), complete: true},
		"endless pages":         {v2: fmt.Sprintf(truncated, "<NextContinuationToken>a</NextContinuationToken>"), complete: true},
		"always the first page": {v2: fmt.Sprintf(truncated, ""), v1: fmt.Sprintf(truncated, "")},
		"web page":              {v2: "<html><body>Under maintenance</body></html>"},
		"list of buckets":       {v2: "<ListAllMyBucketsResult></ListAllMyBucketsResult>"},
		"cut off":               {v2: "<ListBucketResult><Contents><Key>dir/a</Key></Contents>"},
	} {
		t.Run(name, func(t *testing.T) {
			p := inBucket(t, func(w http.ResponseWriter, r *http.Request) bool {
				query, response := r.URL.Query(), c.v1
				if !query.Has("delimiter") {
					return false
				}
				if query.Has("list-type") {
					response = c.v2
				}
				if response == "" {
					r.URL.RawQuery += "&max-keys=2"
					return false
				}
				_, _ = fmt.Fprint(w, response)
				return true
			})
			b, err := store.OpenBucket(p.Destination, "backups")
			for _, file := range []string{"dir/a", "dir/b", "dir/c"} {
				if err == nil {
					err = b.Write(t.Context(), file, []byte("content"))
				}
			}
			if err != nil {
				t.Fatal(err)
			}
			if entries, err := b.List(t.Context(), "dir", time.Minute); (err == nil) != c.complete || c.complete && len(entries) != 3 {
				t.Errorf("got %+v, %v", entries, err)
			}
		})
	}
}

func TestAListingFailsIfTheServiceStopsResponding(t *testing.T) {
	p := inBucket(t, func(_ http.ResponseWriter, r *http.Request) bool { <-r.Context().Done(); return true })
	b, err := store.OpenBucket(p.Destination, "backups")
	if err == nil {
		_, err = b.List(t.Context(), "dir", time.Millisecond)
	}
	if err == nil || !strings.Contains(err.Error(), "no response for 1ms") {
		t.Errorf("got %v", err)
	}
}

func TestDeniedAccessMeansMissingOnlyIfTheListingAgrees(t *testing.T) {
	p := inBucket(t, func(w http.ResponseWriter, r *http.Request) bool {
		denied := strings.Contains(r.URL.Path, "/dir/") || strings.HasPrefix(r.URL.Query().Get("prefix"), "dir/unlisted")
		return r.Method == http.MethodGet && denied && s3Error(w, http.StatusForbidden, "AccessDenied", "")
	})
	b, err := store.OpenBucket(p.Destination, "backups")
	if err == nil {
		err = b.WriteUnverified(t.Context(), "dir/file", []byte("content"))
	}
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]errs.Code{"dir/file": errs.Unavailable, "dir/fi": errs.NotFound, "dir/unlisted": errs.Unavailable} {
		if err := b.Read(t.Context(), name, nil); errs.CodeOf(err) != want {
			t.Errorf("%s: got %v, want %s", name, err, want)
		}
	}
}
