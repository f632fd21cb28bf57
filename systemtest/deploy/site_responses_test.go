package deploy

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// A site configures its response for missing paths. The response is the same from the embedded server and from
// containers, directly and through another node, and clients cannot override it. Compressed responses are identical
// across nodes.
func TestSystemSiteResponsesMatchAcrossEngines(t *testing.T) {
	t.Parallel()
	for name, hosts := range map[string][]string{"embedded": nil, "docker": {"own", "own"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if hosts != nil {
				e := dockertest.Start(t)
				hosts = []string{e.Host, e.Host}
			}
			c := harness.StartCluster(t, 2, harness.Options{Engines: hosts})
			archive := harness.SiteWith(t, "v1", 4000)
			one := new(fsm.Replicas(1)) // so that one node proxies to the other
			c.AwaitStatus(t, c.DeployUpload(t, "app", archive, api.Deploy{Spec: api.Spec{Replicas: one, Edge: &api.EdgeSpec{SPA: new(true), NotFound: new("/pages/page-1")}}}), fsm.StatusActive)
			c.AwaitStatus(t, c.DeployUpload(t, "plain", archive, api.Deploy{}), fsm.StatusActive)
			c.AwaitServing(t, harness.Host("app"), "/", "v1")
			c.AwaitServing(t, harness.Host("plain"), "/", "v1")
			tags := map[string]string{}
			for _, n := range c.Nodes {
				for _, row := range []struct {
					project, path string
					status        int
					body          string
				}{
					{"app", "/users/7", 200, "v1"},
					{"app", "/gone.js", 404, "page 1 of v1\n"},
					{"plain", "/users/7", 404, "404 page not found\n"},
					{"plain", "/gone.js", 404, "404 page not found\n"},
				} {
					status, header, body := browse(t, n, harness.Host(row.project), row.path, "")
					if status != row.status || body != row.body {
						t.Errorf("%s of %s through %s: %d %q %v", row.path, row.project, n.Name, status, body, header)
					}
				}
				for _, accept := range []string{"identity", "gzip"} {
					status, header, body := browse(t, n, harness.Host("plain"), "/large.txt", accept)
					if status != 200 || (header.Get("Content-Encoding") == "gzip") != (accept == "gzip") || (len(body) < 3000) != (accept == "gzip") {
						t.Errorf("as %s through %s: %d, %d bytes, %v", accept, n.Name, status, len(body), header)
					}
					tag := header.Get("ETag")
					if known := tags[accept]; tag == "" || known != "" && known != tag {
						t.Errorf("as %s the ETags are %s and %s", accept, known, tag)
					}
					tags[accept] = tag
				}
			}
			if tags["gzip"] == tags["identity"] {
				t.Errorf("both forms have the ETag %s", tags["gzip"])
			}
		})
	}
}

// browse requests a page from a node and returns the response as received.
func browse(t *testing.T, n *harness.Node, host, path, accept string) (int, http.Header, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.IngressAddr+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Host = host
	if accept != "" {
		req.Header.Set("Accept-Encoding", accept)
	}
	if strings.HasPrefix(host, "plain") {
		req.Header.Set("Kontiki-Spa", "true")
		req.Header.Set("Kontiki-Not-Found", "/index.html")
	}
	client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableCompression: true, DisableKeepAlives: true}}
	res, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(res.Body)
	if err := errors.Join(err, res.Body.Close()); err != nil {
		t.Fatal(err)
	}
	return res.StatusCode, res.Header, string(body)
}
