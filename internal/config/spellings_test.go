package config

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// A value with one plain meaning gives the same project as its canonical spelling.
func TestCommonSpellingsAreAccepted(t *testing.T) {
	for written, canonical := range map[string]string{
		"build: {output: ./dist/}":                       "build: {output: dist}",
		`build: {dockerfile: .\deploy\Dockerfile}`:       "build: {dockerfile: deploy/Dockerfile}",
		"build: ./services/api/":                         "build: {context: services/api, dockerfile: Dockerfile}",
		"build: {context: web, output: ./dist}":          "build: {output: web/dist}",
		"build: {context: ., dockerfile: a/Dockerfile}":  "build: {dockerfile: a/Dockerfile}",
		"cap_add: cap_net_raw":                           "cap_add: [NET_RAW]",
		"resources: {memory: 512m, cpus: .5}":            "resources: {memory: 512MiB, cpus: 0.5}",
		"shm_size: 1.5G\nlimits: {body: 10mb, time: 1D}": "shm_size: 1536MiB\nlimits: {body: 10MB, time: 24h}",
		"spa: True\ninit: yes\nread_only: OFF":           "spa: true\ninit: true\nread_only: false",
		"hsts: 365d\nhttps: Yes\nreplicas: All":          "hsts: 8760h\nhttps: on\nreplicas: all",
		"not_found: 404.html\nprotocol: H2C":             "not_found: /404.html\nprotocol: h2c",
		"health: {type: HTTP, path: up, host: A.org}":    "health: {type: http, path: /up, host: a.org}",
		"domains: Bücher.example.org, https://a.org/":    "domains: [xn--bcher-kva.example.org, a.org]",
		"redirects: {WWW.a.org/Old: /New}":               "redirects: {www.a.org/Old: /New}",
		"volumes: ['data:/data/']\ntmpfs: /tmp/":         "volumes: ['data:/data']\ntmpfs: /tmp",
		"git: |\n  https://a.org/shop.git\nport: ' 80'":  "git: https://a.org/shop.git\nport: 80",
	} {
		got, err := ReadProject([]byte(written), Reading{File: "kontiki.yaml"})
		want, wantErr := ReadProject([]byte(canonical), Reading{File: "kontiki.yaml"})
		if diff := cmp.Diff(want, got); diff != "" || err != nil || wantErr != nil {
			t.Errorf("%s: %v, %v\n%s", written, err, wantErr, diff)
		}
	}
}

func TestFlatFileAcceptsListsForListKeys(t *testing.T) {
	file := filepath.Join(t.TempDir(), "kontiki.yaml")
	for content, want := range map[string]string{"a:\n  - 10.0.0.0/8\n  - ::1\n": "10.0.0.0/8,::1", "a: {disk: ssd, zone: b}": "disk=ssd,zone=b", "a: [[1]]": ""} {
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadFlat(file, []string{"a"}, "example", "a"); got["a"].Text != want || (err == nil) != (want != "") {
			t.Errorf("%q = %q, %v", content, got["a"].Text, err)
		}
	}
}
