package httpapi_test

import (
	"context"
	"encoding/csv"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/httpapi"
)

// A backup contains all keys, so the audit log records who received one. A refused request is not recorded as a
// download.
func TestTheAuditHasBackups(t *testing.T) {
	g := current(t, 1, func(d *httpapi.Deps) {
		d.Backup = func(_ context.Context, in api.Backup) (func(io.Writer) error, string, error) {
			if in.Passphrase == "" {
				return nil, "", errs.New(errs.Invalid, "nobody could open it")
			}
			return func(w io.Writer) error { _, err := io.WriteString(w, "encrypted"); return err }, "", nil
		}
	})
	made := func() (n int) {
		for _, a := range g.Audit(100) {
			if a.Action == (fsm.BackupMade{}).Kind() && a.Actor == "admin" && a.Refused == "" {
				n++
			}
		}
		return n
	}
	if code := codeOf(t, g.ask(t, http.MethodPost, "/api/backup", `{}`)); code != errs.Invalid || made() != 0 {
		t.Errorf("without a passphrase: %s, and %d in the audit", code, made())
	}
	if body := read(t, g.ask(t, http.MethodPost, "/api/backup", `{"passphrase":"four words in a row"}`)); body != "encrypted" || made() != 1 {
		t.Errorf("it is %q, and %d are in the audit", body, made())
	}
}

func TestTheAuditByFilter(t *testing.T) {
	g := current(t, 1, func(d *httpapi.Deps) {
		d.ClientAddress = func(r *http.Request) string { return r.Header.Get("X-Forwarded-For") }
	})
	g.must(t, fsm.ProjectCreate{Name: "blog"})
	for _, body := range []string{`{"name":"shop"}`, `{"name":"shop"}`} {
		g.ask(t, http.MethodPost, "/api/projects", body, "X-Forwarded-For", "203.0.113.7", api.HeaderRequestID, "r-1")
	}
	c := g.client(t, adminSecret, 0)
	deploySite(t, c, "shop", "one")
	list := func(f client.AuditFilter) (out []string) {
		t.Helper()
		for a, err := range client.All(func(l client.List) (api.Page[fsm.Audit], error) {
			f.List = l
			f.Limit = 1
			return c.Audit(t.Context(), f)
		}) {
			if err != nil {
				t.Fatal(err)
			}
			out = append(out, strings.TrimSpace(string(a.Action)+" "+a.Refused))
		}
		return out
	}
	for _, tt := range []struct {
		f    client.AuditFilter
		want []string
	}{
		{client.AuditFilter{Who: "203.0.113.7"}, []string{"project.create already_exists", "project.create"}},
		{client.AuditFilter{Object: "shop"}, []string{"deployment.create", "project.create already_exists", "project.create"}},
		{client.AuditFilter{Object: "shop", Action: "deployment"}, []string{"deployment.create"}},
		{client.AuditFilter{Object: "shop", Action: "deploy"}, nil},
		{client.AuditFilter{Who: "admin", Refused: true}, []string{"project.create already_exists"}},
		{client.AuditFilter{Object: "shop", Until: "2020-01-01T00:00:00Z"}, nil},
		{client.AuditFilter{Object: "shop", Since: "1d", Action: "project.create", Refused: true}, []string{"project.create already_exists"}},
	} {
		if got := list(tt.f); !slices.Equal(got, tt.want) {
			t.Errorf("%+v finds %v, want %v", tt.f, got, tt.want)
		}
	}
	page, err := c.Audit(t.Context(), client.AuditFilter{Who: "203.0.113.7"})
	if err != nil || len(page.Items) != 2 || page.Items[0].Request != "r-1" || page.Items[0].Token != "admin" {
		t.Errorf("a record is %+v, %v", page.Items, err)
	}
	_, err = c.Audit(t.Context(), client.AuditFilter{Since: "yesterday"})
	wantCode(t, err, errs.Invalid)
}

func TestTheAuditForOtherPrograms(t *testing.T) {
	g := current(t, 1, nil)
	cmd := fsm.NewCommand(fsm.ProjectCreate{Name: "shop"}, "=HYPERLINK(1)")
	cmd.Caller = &fsm.Caller{Token: "a,\"b\"", Address: "203.0.113.7"}
	if _, err := g.Propose(t.Context(), cmd); err != nil {
		t.Fatal(err)
	}
	c := g.client(t, adminSecret, 0)
	var table, lines strings.Builder
	if err := c.ExportAudit(t.Context(), client.AuditFilter{Object: "shop"}, api.FormatCSV, &table); err != nil {
		t.Fatal(err)
	}
	rows, err := csv.NewReader(strings.NewReader(table.String())).ReadAll()
	if err != nil || len(rows) != 2 || rows[0][1] != "who" || rows[1][1] != "'=HYPERLINK(1)" || rows[1][2] != `a,"b"` {
		t.Errorf("the table is %q, %v", rows, err)
	}
	if err := c.ExportAudit(t.Context(), client.AuditFilter{}, api.FormatJSONLines, &lines); err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(lines.String(), "\n"); n != len(g.replicas[0].Audit(1000)) || !strings.HasPrefix(lines.String(), `{"index":`) {
		t.Errorf("%d lines: %s", n, lines.String())
	}
	wantCode(t, c.ExportAudit(t.Context(), client.AuditFilter{}, "xls", &lines), errs.Invalid)
}

func TestTruncatedAuditExportIsAnError(t *testing.T) {
	g := newGroup(t, 1, nil)
	g.must(t, fsm.ProjectCreate{Name: "shop"})
	node, err := url.Parse(g.replicas[0].url)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(node)
	proxy.ModifyResponse = func(res *http.Response) error { // like a proxy that uses HTTP/1.0 and loses the node
		res.Header.Del("Content-Length")
		res.Body = struct {
			io.Reader
			io.Closer
		}{io.LimitReader(res.Body, 40), res.Body}
		return nil
	}
	server := httptest.NewServer(proxy)
	defer server.Close()
	c, err := client.New(client.Config{Addresses: []string{server.URL}, Token: adminSecret})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.ExportAudit(t.Context(), client.AuditFilter{}, api.FormatCSV, io.Discard); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v", err)
	}
}

// only is a node with nothing but state. Requests to it either concern the state or are refused.
type only struct{ *fsmtest.Log }

func (o only) ReadIndex(context.Context) (uint64, error) { return o.Applied(), nil }

// ledger serves the API in virtual time, with a ledger that runs until the test ends. ask returns a request's status
// code.
func ledger(t *testing.T) (log *fsmtest.Log, ask func(secret, method, path string) int) {
	t.Helper()
	log = fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "10.0.0.1:7401", Engine: "docker"})
	log.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	r := &replica{FSM: log.FSM, id: "n1", group: &group{Log: log}, waits: make(chan uint64, 10)}
	first := "n1"
	r.leads.Store(&first)
	l := httpapi.NewLedger(only{log}, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); l.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-ended })
	h := httpapi.New(httpapi.Deps{Replica: only{log}, Node: r, Members: r, Ledger: l})
	return log, func(secret, method, path string) int {
		req, err := http.NewRequestWithContext(t.Context(), method, path, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		req.RemoteAddr = "203.0.113.7:4000"
		req.Header.Set("Authorization", "Bearer "+secret)
		w := &copied{ResponseWriter: discarded{http.Header{}}, status: http.StatusOK}
		h.ServeHTTP(w, req)
		return w.status
	}
}

type discarded struct{ header http.Header }

func (d discarded) Header() http.Header         { return d.header }
func (d discarded) Write(b []byte) (int, error) { return len(b), nil }
func (d discarded) WriteHeader(int)             {}

func TestTheLastUseOfATokenIsNotedNowAndThen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, ask := ledger(t)
		before := log.Applied()
		used := func() fsm.Time { return log.State().TokenByHash(hashOf(adminSecret)).LastUsedAt }
		for range 100 {
			ask(adminSecret, http.MethodGet, "/api/projects")
		}
		sleepFor(t, 10)
		if used() == 0 || log.Applied() != before+1 {
			t.Errorf("after a hundred requests it was used at %d, and the log has %d more entries", used(), log.Applied()-before)
		}
		first := used()
		ask(adminSecret, http.MethodGet, "/api/projects")
		sleepFor(t, 3600)
		if used() != first || log.Applied() != before+1 {
			t.Errorf("a moment later it is noted again, or without a request: %d more entries", log.Applied()-before)
		}
		ask(adminSecret, http.MethodGet, "/api/projects")
		sleepFor(t, 10)
		if used() <= first || log.Applied() != before+2 {
			t.Errorf("an hour later it was used at %d, before at %d", used(), first)
		}
	})
}

func TestRefusedChangesAreInTheAuditAndDoNotFillIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, ask := ledger(t)
		log.Must(t, fsm.ProjectCreate{Name: "shop"},
			fsm.TokenCreate{Token: fsm.Token{ID: "t9", Name: "guest", Hash: hashOf("guest"), Role: fsm.TokenLimited, Grants: []fsm.Grant{{Role: fsm.Viewer, Projects: []string{"shop"}}}}})
		refused := func() (out []fsm.Audit) {
			for _, a := range log.Audit(1000) {
				if a.Action == (fsm.AccessRefused{}).Kind() {
					out = append(out, a)
				}
			}
			return out
		}
		for range 50 {
			if got := ask("guest", http.MethodDelete, "/api/projects/shop"); got != http.StatusForbidden {
				t.Fatalf("it is answered with %d", got)
			}
			ask("guest", http.MethodGet, "/api/credentials")
		}
		sleepFor(t, 10)
		got := refused()
		if len(got) != 1 || got[0].Actor != "guest" || got[0].Address != "203.0.113.7" || got[0].Project != "shop" || got[0].Object != "DELETE /api/projects/:project shop" || got[0].Refused != "forbidden" {
			t.Fatalf("the audit has %+v", got)
		}
		for at, rule := range api.Rules {
			if method, path, _ := strings.Cut(at, " "); method != http.MethodGet && rule.Role != "" {
				ask("guest", method, strings.NewReplacer(":project", "shop", ":id", "n1", ":name", "x").Replace(path))
			}
		}
		sleepFor(t, 10)
		if n := len(refused()); n != 10 {
			t.Errorf("there are %d, want the 10 that one caller is noted with in an hour", n)
		}
	})
}

// sleepFor advances virtual time and waits for all work that became due.
func sleepFor(t *testing.T, seconds int) {
	t.Helper()
	synctest.Sleep(time.Duration(seconds) * time.Second)
}

func TestAProjectsOperatorSeesItsAuditAndNotANamesakes(t *testing.T) {
	g := current(t, 1, nil)
	g.must(t, fsm.ProjectCreate{Name: "shop"})
	g.must(t, fsm.ProjectDelete{Name: "shop"})
	operator := g.client(t, g.limited(t, "operator", in(fsm.Operator, "shop")), 0)
	want := func(want ...fsm.Kind) {
		t.Helper()
		records, err := operator.Audit(t.Context(), client.AuditFilter{})
		var got []fsm.Kind
		for _, a := range records.Items {
			got = append(got, a.Action)
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("the operator sees %v, want %v: %v", got, want, err)
		}
	}
	want()
	g.must(t, fsm.ProjectCreate{Name: "shop"})
	g.must(t, fsm.TrashAdd{Project: "shop", Name: "data", Node: "n1", Index: 1 << 40, Reason: "test"})
	g.must(t, fsm.TrashExport{Project: "shop", ID: g.State().Trash()[0].ID})
	want("trash.export", "project.create")
}
