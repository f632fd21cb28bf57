package engine

import (
	"strings"
	"testing"

	"kontiki/errs"
)

func TestNormalizeImage(t *testing.T) {
	t.Parallel()
	hex := strings.Repeat("ab", 32)
	for ref, want := range map[string]string{
		"nginx":                           "docker.io/library/nginx:latest",
		"nginx:1.27":                      "docker.io/library/nginx:1.27",
		"team/app":                        "docker.io/team/app:latest",
		"registry.example.com:5000/a/b:2": "registry.example.com:5000/a/b:2",
		"nginx@sha256:" + hex:             "docker.io/library/nginx@sha256:" + hex,
		"nginx:1@sha256:" + hex:           "docker.io/library/nginx:1@sha256:" + hex,
		"localhost/App:x":                 "",
		"Nginx":                           "",
		"nginx:":                          "",
		"":                                "",
		"a b":                             "",
		"-x":                              "",
		"https://example.com/x":           "",
		"nginx@sha256:abc":                "",
		hex:                               "sha256:" + hex,
		"sha256:" + hex:                   "sha256:" + hex,
		strings.Repeat("a", 300):          "",
	} {
		got, err := NormalizeImage(ref)
		if got != want || want == "" && (errs.CodeOf(err) != errs.Invalid || errs.From(err).Field != "image.reference" || errs.From(err).Hint == "") {
			t.Errorf("%q became %q, %v", ref, got, err)
		}
	}
	if _, err := NormalizeImage("Nginx"); !strings.Contains(err.Error(), "lower case") {
		t.Errorf("upper case: %v", err)
	}
}
