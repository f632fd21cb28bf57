package certs

import (
	"context"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"kontiki/errs"
)

// cloudflareRecord is a DNS record in Cloudflare's API.
type cloudflareRecord struct {
	ID      string `json:"id"`
	Type    string `json:"type"`
	Name    string `json:"name"`
	Content string `json:"content"`
}

// fakeCloudflare is the part of Cloudflare's API that the provider uses, with the zone example.org.
type fakeCloudflare struct {
	mu      sync.Mutex
	records []cloudflareRecord
	created int
}

func (f *fakeCloudflare) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fail := func(code int, message string) {
		w.WriteHeader(http.StatusBadRequest)
		_, _ = fmt.Fprintf(w, `{"success":false,"errors":[{"code":%d,"message":%q}],"result":null}`, code, message)
	}
	if r.Header.Get("Authorization") != "Bearer token" {
		fail(6003, "Invalid request headers")
		return
	}
	result, q := []byte("[]"), r.URL.Query()
	switch route := r.Method + " " + strings.TrimPrefix(r.URL.Path, "/client/v4"); {
	case route == "GET /zones" && q.Get("name") == "example.org":
		result = []byte(`[{"id":"z1","name":"example.org","name_servers":["ada.ns.example.net","bob.ns.example.net"]}]`)
	case route == "GET /zones/z1/dns_records":
		result, _ = json.Marshal(slices.DeleteFunc(slices.Clone(f.records), func(x cloudflareRecord) bool {
			return x.Name != q.Get("name") || !strings.Contains(x.Content, q.Get("content.contains"))
		}))
	case route == "POST /zones/z1/dns_records":
		var in cloudflareRecord
		_ = json.NewDecoder(r.Body).Decode(&in) // the test checks the stored record
		in.Name = strings.TrimSuffix(in.Name, ".example.org") + ".example.org"
		if slices.ContainsFunc(f.records, func(x cloudflareRecord) bool { return x.Name == in.Name && x.Content == in.Content }) {
			fail(81058, "An identical record already exists.")
			return
		}
		f.created++
		in.ID = strconv.Itoa(f.created)
		f.records = append(f.records, in)
		result, _ = json.Marshal(in)
	case strings.HasPrefix(route, "DELETE /zones/z1/dns_records/"):
		f.records = slices.DeleteFunc(f.records, func(x cloudflareRecord) bool { return x.ID == path.Base(route) })
		result = fmt.Appendf(nil, `{"id":%q}`, path.Base(route))
	}
	_, _ = fmt.Fprintf(w, `{"success":true,"errors":[],"result":%s}`, result)
}

func (f *fakeCloudflare) values() (out []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range f.records {
		out = append(out, r.Name+" "+r.Content)
	}
	return out
}

// start returns a client that sends every request to the fake.
func (f *fakeCloudflare) start(t *testing.T) *http.Client {
	server := httptest.NewServer(f)
	t.Cleanup(server.Close)
	return &http.Client{Transport: &http.Transport{DialTLSContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
	}}}
}

// checkRecordLifecycle creates a record twice, as after a crash, beside another client's value, and removes it.
func checkRecordLifecycle(t *testing.T, p provider, values func() []string) zone {
	t.Helper()
	const name = "_acme-challenge.apps.example.org"
	other, ours := &txtRecord{provider: p, name: name, value: "other"}, &txtRecord{provider: p, name: name, value: "ours"}
	for _, r := range []*txtRecord{other, ours, ours} {
		if err := r.create(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if got := values(); !slices.Equal(got, []string{name + ` "other"`, name + ` "ours"`}) {
		t.Errorf("records after creation: %q", got)
	}
	if err := ours.remove(t.Context()); err != nil || !slices.Equal(values(), []string{name + ` "other"`}) {
		t.Errorf("records after removal: %q, %v", values(), err)
	}
	if _, err := p.findZone(t.Context(), "_acme-challenge.example.com"); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("a name outside all zones: %v", err)
	}
	return ours.zone
}

func TestCloudflareProvider(t *testing.T) {
	f := new(fakeCloudflare)
	client := f.start(t)
	if z := checkRecordLifecycle(t, newCloudflare(client, "token"), f.values); !slices.Equal(z.nameservers, []string{"ada.ns.example.net:53", "bob.ns.example.net:53"}) {
		t.Errorf("nameservers: %q", z.nameservers)
	}
	if _, err := newCloudflare(client, "global-key").findZone(t.Context(), "_acme-challenge.example.org"); err == nil || !strings.Contains(errs.From(err).Hint, "Global API Key") {
		t.Errorf("a global key: %v", err)
	}
}

// fakeRoute53 is the part of the Route 53 API that the provider uses. Only its zone PUBLIC accepts changes.
type fakeRoute53 struct {
	mu     sync.Mutex
	sets   map[string][]string // TXT values by name
	synced int                 // number of GetChange requests
}

func (f *fakeRoute53) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fail := func(status int, code string) string {
		w.WriteHeader(status)
		return "<ErrorResponse><Error><Type>Sender</Type><Code>" + code + "</Code></Error></ErrorResponse>"
	}
	change := func(status string) string {
		return "<Response><ChangeInfo><Id>/change/C1</Id><Status>" + status + "</Status></ChangeInfo></Response>"
	}
	var body string
	switch route := r.Method + " " + strings.Trim(strings.TrimPrefix(r.URL.Path, "/2013-04-01"), "/"); {
	case !strings.Contains(r.Header.Get("Authorization"), "Credential=AKID/"):
		body = fail(http.StatusForbidden, "InvalidClientTokenId")
	case route == "GET hostedzonesbyname":
		body = hostedZones(r.URL.Query().Get("dnsname"), r.URL.Query().Get("maxitems"))
	case route == "GET hostedzone/PUBLIC/rrset":
		for name, values := range f.sets {
			body += "<ResourceRecordSet><Name>" + name + "</Name><Type>TXT</Type><TTL>60</TTL><ResourceRecords><ResourceRecord><Value>" +
				strings.Join(values, "</Value></ResourceRecord><ResourceRecord><Value>") + "</Value></ResourceRecord></ResourceRecords></ResourceRecordSet>"
		}
		body = "<Response><ResourceRecordSets>" + body + "</ResourceRecordSets></Response>"
	case route == "POST hostedzone/PUBLIC/rrset":
		if body = change("PENDING"); !f.apply(r.Body) {
			body = fail(http.StatusBadRequest, "InvalidChangeBatch")
		}
	case route == "GET change/C1":
		f.synced++
		body = change("INSYNC")
	default:
		body = fail(http.StatusNotFound, "NoSuchHostedZone")
	}
	_, _ = io.WriteString(w, body)
}

// hostedZones lists the zones in Route 53's order, by reversed labels, starting at the name from.
func hostedZones(from, maxItems string) string {
	key := func(name string) string {
		labels := strings.Split(strings.TrimSuffix(name, "."), ".")
		slices.Reverse(labels)
		return strings.Join(labels, ".") + "."
	}
	var zones []string
	for _, z := range [][2]string{{"INTERNAL", "corp.internal."}, {"PRIVATE", "example.org."}, {"PUBLIC", "example.org."}, {"VPC", "apps.example.org."}} {
		if key(z[1]) >= key(from) && strconv.Itoa(len(zones)) != maxItems {
			zones = append(zones, fmt.Sprintf("<HostedZone><Id>/hostedzone/%s</Id><Name>%s</Name><Config><PrivateZone>%t</PrivateZone></Config></HostedZone>", z[0], z[1], z[0] != "PUBLIC"))
		}
	}
	return "<Response><HostedZones>" + strings.Join(zones, "") + "</HostedZones></Response>"
}

// apply applies a change batch. Like Route 53, it rejects duplicate values and a deletion that does not match.
func (f *fakeRoute53) apply(batch io.Reader) bool {
	var in struct {
		Action string   `xml:"ChangeBatch>Changes>Change>Action"`
		Name   string   `xml:"ChangeBatch>Changes>Change>ResourceRecordSet>Name"`
		Values []string `xml:"ChangeBatch>Changes>Change>ResourceRecordSet>ResourceRecords>ResourceRecord>Value"`
	}
	switch err := xml.NewDecoder(batch).Decode(&in); {
	case err != nil || len(slices.Compact(slices.Sorted(slices.Values(in.Values)))) != len(in.Values):
		return false
	case in.Action == "UPSERT":
		f.sets[in.Name] = in.Values
	case in.Action == "DELETE" && slices.Equal(f.sets[in.Name], in.Values):
		delete(f.sets, in.Name)
	default:
		return false
	}
	return true
}

func (f *fakeRoute53) values() (out []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(f.sets)) {
		for _, value := range f.sets[name] {
			out = append(out, strings.TrimSuffix(name, ".")+" "+value)
		}
	}
	return out
}

// start points the AWS SDK to the fake, and away from the machine's own configuration and instance metadata.
func (f *fakeRoute53) start(t *testing.T) {
	server := httptest.NewServer(f)
	t.Cleanup(server.Close)
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	missing := filepath.Join(t.TempDir(), "missing")
	t.Setenv("AWS_CONFIG_FILE", missing)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", missing)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_ENDPOINT_URL", server.URL)
}

func TestRoute53Provider(t *testing.T) {
	f := &fakeRoute53{sets: map[string][]string{}}
	f.start(t)
	p, err := newRoute53(t.Context(), "AKID", "secret")
	if err != nil {
		t.Fatal(err)
	}
	if z := checkRecordLifecycle(t, p, f.values); !z.synchronous || f.synced != 3 {
		t.Errorf("zone %+v; %d of 3 changes were awaited", z, f.synced)
	}
	if _, err := p.findZone(t.Context(), "_acme-challenge.corp.internal"); err != nil || p.HostedZoneID != "INTERNAL" {
		t.Errorf("a name that is only in a private zone: %q, %v", p.HostedZoneID, err)
	}
	if p, err = newRoute53(t.Context(), "REVOKED", "secret"); err != nil {
		t.Fatal(err)
	}
	if _, err := p.findZone(t.Context(), "_acme-challenge.example.org"); err == nil || !strings.Contains(err.Error(), "InvalidClientTokenId") {
		t.Errorf("a revoked key: %v", err)
	}
	t.Setenv("AWS_PROFILE", "missing")
	if _, err := newRoute53(t.Context(), "AKID", "secret"); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("a broken AWS configuration: %v", err)
	}
}
