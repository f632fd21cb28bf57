package store_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"kontiki/errs"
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
		})
	}
}

func TestRedirectByTheServiceIsExplained(t *testing.T) {
	p := inBucket(t, func(w http.ResponseWriter, r *http.Request) bool {
		http.Redirect(w, r, "https://"+r.Host+r.URL.Path, http.StatusMovedPermanently)
		return true
	})
	if _, err := open(t, p.Destination).Put(t.Context(), "a.age", 0, write); err == nil || !strings.Contains(errs.From(err).Hint, "use https://") {
		t.Errorf("%v", err)
	}
}
