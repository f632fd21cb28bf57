package deploy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

// A worker's output has no URL, because scripts would capture an address that does not respond.
func TestWorkerHasNoURL(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]any{"base_domain": "example.org", "items": []api.Peer{}}) // fails only if the client has disconnected
	}))
	defer s.Close()
	c, err := client.New(client.Config{Addresses: []string{s.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for endpoint, want := range map[string]string{"": "", "http://127.0.0.1:4711": "http://shop.example.org/"} {
		end := fsm.Deployment{ID: "D1", Project: "shop", Number: 1}
		end.Status, end.Artifact = fsm.StatusActive, &fsm.Artifact{Kind: fsm.ArtifactImage}
		end.Instances = []fsm.Instance{{Node: "n1", Endpoint: endpoint}}
		for _, asJSON := range []bool{false, true} {
			var out, messages bytes.Buffer
			a := &cli.App{Out: &out, Err: &messages, Getenv: func(string) string { return "" }, JSON: asJSON}
			if err := succeeded(t.Context(), a, c, end, time.Second); err != nil {
				t.Fatal(err)
			}
			got := strings.TrimSpace(out.String())
			if asJSON {
				var answer struct{ URL string }
				if err := json.Unmarshal(out.Bytes(), &answer); err != nil {
					t.Fatal(err)
				}
				got = answer.URL
			}
			if got != want || !asJSON && strings.Contains(messages.String(), "no port") != (want == "") {
				t.Errorf("an application at %q is said to be at %q: %s", endpoint, got, messages.String())
			}
		}
	}
}

// Standard output has one URL for scripts; the other URLs are shown to the user.
func TestDeployPrintsTheProjectDomains(t *testing.T) {
	for _, row := range []struct {
		name, settings, domains, hasCertificate string
		mode                                    fsm.HTTPSMode
		status                                  fsm.Status
		want                                    string
	}{
		{name: "without certificates", domains: `["a.org"]`, want: "  also at http://a.org:8080/\n"},
		{name: "with a certificate of one", domains: `["a.org","b.org"]`, hasCertificate: "b.org", want: "  also at http://a.org:8080/, https://b.org/\n"},
		{name: "that will have certificates", settings: `,"acme_email":"a@b.org","https_port":8443`, domains: `["a.org"]`, want: "  also at https://a.org:8443/\n"},
		{name: "without HTTPS", settings: `,"acme_email":"a@b.org"`, domains: `["a.org"]`, mode: fsm.HTTPSOff, want: "  also at http://a.org:8080/\n"},
		{name: "over HTTPS only", domains: `["a.org"]`, mode: fsm.HTTPSOnly, want: "  over HTTPS only, at https://shop.example.org/, https://a.org/\n"},
		{name: "many", domains: `["a.org","b.org","c.org","d.org","e.org"]`, want: "http://c.org:8080/ and 2 more\n"},
		{name: "none", domains: `[]`},
		{name: "a preview", domains: `["a.org"]`, status: fsm.StatusPreview},
	} {
		t.Run(row.name, func(t *testing.T) {
			s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				from := api.CertificateNone
				if strings.HasSuffix(r.URL.Path, "/"+row.hasCertificate) {
					from = api.CertificateOwn
				}
				fmt.Fprintf(w, `{"base_domain":"example.org","items":[{"id":"n1","ingress_addr":"10.0.0.1:8080"}],"domains":%s,"from":%q%s}`, row.domains, from, row.settings)
			}))
			defer s.Close()
			c, err := client.New(client.Config{Addresses: []string{s.URL}})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			end := fsm.Deployment{ID: "D1", Project: "shop", Number: 1}
			end.Status, end.Spec.Edge.HTTPS, end.Instances = fsm.StatusActive, row.mode, []fsm.Instance{{Node: "n1"}}
			if row.status != "" {
				end.Status = row.status
			}
			var out, messages bytes.Buffer
			a := &cli.App{Out: &out, Err: &messages, Getenv: func(string) string { return "" }}
			if err := succeeded(t.Context(), a, c, end, time.Second); err != nil {
				t.Fatal(err)
			}
			_, hosts, _ := strings.Cut(messages.String(), " replicas)\n")
			if !strings.HasSuffix(hosts, row.want) || (hosts == "") != (row.want == "") || strings.Count(out.String(), "http://") != 1 {
				t.Errorf("it prints %sand prints:\n%s", out.String(), messages.String())
			}
		})
	}
}

func TestDeployedIsNotPrintedWithNothingRunning(t *testing.T) {
	service := func(status fsm.HealthStatus) fsm.ServiceStatus {
		health := fsm.Condition{Status: status, Reason: "node n1 is lost"}
		return fsm.ServiceStatus{Name: "web", Health: health, Instances: []fsm.Instance{{Node: "n1", Condition: health}}}
	}
	for _, row := range []struct {
		services []fsm.ServiceStatus
		want     string
		code     int
	}{
		{[]fsm.ServiceStatus{service(fsm.HealthStopped), service(fsm.HealthHealthy)}, "Deployed #1", cli.ExitOK},
		{[]fsm.ServiceStatus{service(fsm.HealthStopped), {OneShot: true}}, "nothing is running: all services are stopped", cli.ExitOK},
		{[]fsm.ServiceStatus{{OneShot: true}}, "nothing is running: the project has only", cli.ExitOK},
		{[]fsm.ServiceStatus{service(fsm.HealthStarting)}, "nothing is running", cli.ExitOK},
		{[]fsm.ServiceStatus{service(fsm.HealthUnknown)}, "Finished #1 in 1.0s, but its health is unknown: node n1 is lost", cli.ExitOK},
		{[]fsm.ServiceStatus{service(fsm.HealthUnhealthy)}, "nothing is running: node n1 is lost", cli.ExitDeployment},
		{nil, "nothing is running: no replica is scheduled", cli.ExitDeployment},
	} {
		end := fsm.Deployment{Project: "shop", Number: 1}
		end.Status, end.Services = fsm.StatusActive, row.services
		got, code := deploymentSummary(end, "#1", time.Second), cli.ExitOK
		if err := notRunningError(end); err != nil {
			got, code = err.Error(), cli.ExitCode(err)
		}
		if !strings.Contains(got, row.want) || code != row.code {
			t.Errorf("got %q with exit code %d, want %q with %d", got, code, row.want, row.code)
		}
	}
}

func TestSiteURL(t *testing.T) {
	for ingress, want := range map[string]string{"10.0.0.1:80": "http://a.example.org/", "10.0.0.1:7480": "http://a.example.org:7480/", "": "http://a.example.org/"} {
		if got := SiteURL("a.example.org", []api.Peer{{IngressAddr: ingress}}); got != want {
			t.Errorf("ingress %q gives %s, want %s", ingress, got, want)
		}
	}
}

func TestWriteFailure(t *testing.T) {
	var out bytes.Buffer
	WriteFailure(&out, "D7", &fsm.Failure{Phase: fsm.PhaseCopyingFiles, Node: "n2", Code: errs.DiskFull, Message: "extract the release: no room (free 3 MB)",
		Hint: "free 3 MB", Causes: []string{"extract the release: no room", "write: no space left on device"}, LogTail: []string{"started", "file 17"}}, []string{"n2  panic: no database"})
	want := `failed in copying_files on node n2: extract the release: no room
  because: write: no space left on device
  last log lines:
    | started
    | file 17
  last container log lines:
    | n2  panic: no database
  hint: free 3 MB
  full log: kontiki logs D7
`
	if diff := cmp.Diff(want, out.String()); diff != "" {
		t.Error(diff)
	}
}

func TestDeploymentErrorKeepsTheCause(t *testing.T) {
	failed := fsm.Deployment{ID: "D1", Status: fsm.StatusFailed, Failure: &fsm.Failure{Code: errs.DiskFull}}
	if err := deploymentError(failed, ""); errs.CodeOf(err) != errs.DiskFull || !strings.Contains(err.Error(), "kontiki status D1") {
		t.Error(err)
	}
	cancelled := fsm.Deployment{ID: "D2", Status: fsm.StatusCancelled}
	if err := deploymentError(cancelled, ""); !strings.Contains(err.Error(), "was cancelled") {
		t.Error(err)
	}
}

// After a failed first deployment, the output does not claim that anything is live.
func TestFailedFirstDeploymentReportsThatNothingIsLive(t *testing.T) {
	for fields, want := range map[string]string{
		`"active":""`: "project shop has no live deployment yet",
		`"active":"D1","health":{"well":"healthy"}`:             "the previous deployment is still live",
		`"active":"D1","restore":{"id":"D2","services":["db"]}`: "these services are still stopped: db",
		`"active":"D1","health":{"well":"unhealthy"}`:           "the previous deployment is still live, but its health is unhealthy",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"name":"shop",%s}`, fields)
		}))
		c, err := client.New(client.Config{Addresses: []string{server.URL}})
		if err != nil {
			t.Fatal(err)
		}
		if got := stillServing(t.Context(), c, "shop", "D2"); got != "; "+want {
			t.Errorf("with %s it prints %q", fields, got)
		}
		c.Close()
		server.Close()
	}
}
