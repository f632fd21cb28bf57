package docker

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/internal/engine"
)

func TestRateLimitIsNotReportedAsUnreachable(t *testing.T) {
	named, err := engine.ParseImageName("registry.example.org/app:429")
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		"toomanyrequests: You have reached your unauthenticated pull rate limit":                                          "rate limiting",
		"unexpected status from HEAD request to https://registry.example.org/v2/app/manifests/1: 429 Too Many Requests":   "rate limiting",
		`error parsing HTTP 429 response body: invalid character 'T' looking for beginning: "Too Many Requests (HAP429)"`: "rate limiting",
		"denied: Quota exceeded for quota metric 'Requests per project per region'":                                       "rate limiting",
		"manifest for registry.example.org/app:429 not found":                                                             "does not have",
		"dial tcp 127.0.0.1:429: connection refused":                                                                      "cannot be reached",
	} {
		e := errs.From(registryError(named, errors.New(text)))
		if e.Code != errs.ImageMissing || !strings.Contains(e.Message, want) || strings.Contains(e.Hint, "--credential") != (want == "rate limiting") {
			t.Errorf("%s: %s (%s)", text, e.Message, e.Hint)
		}
	}
}

func TestEndingAPullTwiceIsNoError(t *testing.T) {
	if err := pullMarker(filepath.Join(t.TempDir(), "ended")).end(); err != nil {
		t.Error(err)
	}
}
