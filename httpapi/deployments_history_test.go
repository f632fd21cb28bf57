package httpapi_test

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/base/testtier"
)

// memory is a fake mirror with every deployment that existed at any call to look.
type memory struct {
	mu    sync.Mutex
	has   map[string]fsm.Deployment
	err   error
	asked []httpapi.PastQuery
}

func (m *memory) Verify(context.Context) (api.MirrorVerification, error) {
	return api.MirrorVerification{Missing: 2, Altered: 1}, m.err
}

func (m *memory) Rebuild(context.Context) (api.MirrorRebuilt, error) {
	return api.MirrorRebuilt{Applied: 7, Rows: 3, Took: 5}, m.err
}

func (m *memory) Past(_ context.Context, q httpapi.PastQuery) ([]fsm.Deployment, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.asked = append(m.asked, q)
	var out []fsm.Deployment
	for id, d := range m.has {
		if (q.ID == "" || id == q.ID) && (q.Project == "" || d.Project == q.Project) && (q.Before == "" || id < q.Before) {
			out = append(out, d)
		}
	}
	slices.SortFunc(out, func(a, b fsm.Deployment) int { return cmp.Compare(b.ID, a.ID) })
	return out[:min(len(out), q.Limit)], m.err
}

func (m *memory) look(g *group) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for d := range g.replicas[0].State().Deployments("") {
		m.has[d.ID] = *d
	}
}

// past returns a cluster that has pruned the old deployments of a busy project, and still has an equally old one of a
// quiet project. all lists every ID ever created, newest first.
func past(t *testing.T, m httpapi.Mirror, look func(*group)) (g *group, all []string) {
	g = newGroup(t, 1, func(d *httpapi.Deps) { d.Mirror = m })
	for i := range 2*fsm.KeepDeployments + 60 {
		project := "busy"
		if i%30 == 0 && i < 100 {
			project = "quiet"
		}
		id := fsm.NewID()
		g.must(t, fsm.DeploymentCreate{ID: id, Project: project, Create: true, Spec: fsm.DefaultSpec(), Nodes: []string{"n1"},
			Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("a", 64), Format: "tar.gz", Size: 1}})
		look(g)
		all = append(all, id)
	}
	slices.Reverse(all)
	return g, all
}

// Paging lists every deployment once and in order, even when those in the cluster and those only in the mirror are
// interleaved. The response shows which is which.
func TestListsContinueInTheMirror(t *testing.T) {
	testtier.Slow(t)
	m := &memory{has: map[string]fsm.Deployment{}}
	g, all := past(t, m, m.look)
	for _, limit := range []int{7, 50, 200} {
		var got []string
		history := map[string]bool{}
		f := client.Filter{Limit: limit}
		for first := true; first || f.Cursor != ""; first = false {
			page, err := g.client(t, adminSecret, 0).Deployments(t.Context(), f)
			if err != nil {
				t.Fatal(err)
			}
			for _, d := range page.Items {
				got = append(got, d.ID)
			}
			if page.History != nil {
				for _, id := range page.History.Items {
					history[id] = true
				}
				if !page.History.Available || page.History.Reason != "" {
					t.Fatalf("history is %+v", page.History)
				}
			}
			f.Cursor = page.NextCursor
		}
		if !slices.Equal(got, all) {
			t.Errorf("by %d: %d of %d deployments, or in another order", limit, len(got), len(all))
		}
		for _, id := range all {
			if kept := g.replicas[0].State().Deployment(id) != nil; kept == history[id] {
				t.Errorf("%s: kept %v, said to be history %v", id, kept, history[id])
			}
		}
		if len(history) < 100 {
			t.Errorf("only %d are history", len(history))
		}
	}
}

// No past deployment is skipped with a filter, for a deleted project, or for a project recreated with the same name.
func TestFilteredListsContinueInTheMirror(t *testing.T) {
	testtier.Slow(t)
	m := &memory{has: map[string]fsm.Deployment{}}
	g, all := past(t, m, m.look)
	g.must(t, fsm.ProjectDelete{Name: "quiet"})
	again := fsm.NewID()
	create := fsm.DeploymentCreate{ID: again, Project: "quiet", Create: true, Spec: fsm.DefaultSpec(), Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("a", 64), Format: "tar.gz", Size: 1}}
	quiet := []string{all[len(all)-91], all[len(all)-61], all[len(all)-31], all[len(all)-1]}
	busy := slices.DeleteFunc(slices.Clone(all), func(id string) bool { return slices.Contains(quiet, id) })
	check := func(f client.Filter, want []string) {
		t.Helper()
		if got := walked(t, g, f); !slices.Equal(got, want) {
			t.Errorf("%+v: %d deployments %.60v of %d %.60v, or in another order", f, len(got), got, len(want), want)
		}
	}
	cancelled := slices.DeleteFunc(slices.Clone(busy), func(id string) bool { return m.has[id].Status != fsm.StatusCancelled })
	if len(cancelled) < 2*fsm.KeepDeployments {
		t.Fatalf("only %d are cancelled", len(cancelled))
	}
	check(client.Filter{Project: "busy", Status: fsm.StatusCancelled, Limit: 30}, cancelled)
	check(client.Filter{Project: "quiet", Limit: 3}, quiet)
	check(client.Filter{Limit: 100}, all)
	g.must(t, create)
	check(client.Filter{Project: "quiet", Limit: 3}, []string{again})
	check(client.Filter{Limit: 100}, slices.Insert(slices.Clone(all), 0, again))
}

// walked pages through a whole list and returns the IDs.
func walked(t *testing.T, g *group, f client.Filter) (ids []string) {
	t.Helper()
	for first := true; first || f.Cursor != ""; first = false {
		page, err := g.client(t, adminSecret, 0).Deployments(t.Context(), f)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range page.Items {
			ids = append(ids, d.ID)
		}
		f.Cursor = page.NextCursor
	}
	return ids
}

// The first page of a project's list, and a list that the cluster has in full, do not query the database. If the
// database is needed but unreachable, the response says so, and the next request does not wait for it again.
func TestProjectListStartsFromTheState(t *testing.T) {
	testtier.Slow(t)
	m := &memory{has: map[string]fsm.Deployment{}, err: errs.New(errs.Unavailable, "the database does not answer")}
	g, all := past(t, m, m.look)
	first, err := g.client(t, adminSecret, 0).Deployments(t.Context(), client.Filter{Project: "busy"})
	if err != nil || first.History != nil || len(first.Items) != 50 || len(m.asked) != 0 {
		t.Errorf("%d deployments, history %+v, the mirror was asked %v, %v", len(first.Items), first.History, m.asked, err)
	}
	if _, err := g.client(t, adminSecret, 0).Deployments(t.Context(), client.Filter{Status: fsm.StatusQueued}); err != nil || len(m.asked) != 0 {
		t.Errorf("for what is queued the mirror was asked %v, %v", m.asked, err)
	}
	if quiet, err := g.client(t, adminSecret, 0).Deployments(t.Context(), client.Filter{Project: "quiet"}); err != nil || len(quiet.Items) != 4 || quiet.History != nil || len(m.asked) != 0 {
		t.Errorf("of the project that is all there are %d deployments, history %+v, the mirror was asked %v, %v", len(quiet.Items), quiet.History, m.asked, err)
	}
	for path, found := range map[string]string{"/api/deployments?before=" + all[80] + "&limit=200": all[81], "/api/deployments?limit=200": all[0]} {
		res := g.ask(t, "GET", path, "")
		var page api.Page[fsm.Deployment]
		if err := json.Unmarshal([]byte(read(t, res)), &page); err != nil {
			t.Fatal(err)
		}
		if res.StatusCode != http.StatusOK || res.Header.Get(api.HeaderHistory) != api.HistoryUnavailable || page.History == nil || page.History.Available ||
			page.History.Reason != "the database does not answer" || len(page.Items) == 0 || page.Items[0].ID != found {
			t.Errorf("%s: %s, %v, history %+v, %d items", path, res.Status, res.Header.Get(api.HeaderHistory), page.History, len(page.Items))
		}
	}
	if len(m.asked) != 1 {
		t.Errorf("the mirror that does not answer was asked %d times", len(m.asked))
	}
}

// The list of all deployments also skips the database while none of its entries has been pruned. After a project is
// deleted, it may be incomplete.
func TestFullListStartsFromTheState(t *testing.T) {
	testtier.Slow(t)
	m := &memory{has: map[string]fsm.Deployment{}}
	g, all := past(t, m, m.look)
	list := func(limit int) (got []string, history *api.History) {
		t.Helper()
		m.asked = nil
		page, err := g.client(t, adminSecret, 0).Deployments(t.Context(), client.Filter{Limit: limit})
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range page.Items {
			got = append(got, d.ID)
		}
		return got, page.History
	}
	if got, history := list(50); history != nil || len(m.asked) != 0 || !slices.Equal(got, all[:50]) {
		t.Errorf("of the newest there are %d, history %+v, the mirror was asked %v", len(got), history, m.asked)
	}
	if got, history := list(200); history == nil || len(m.asked) != 1 || !slices.Equal(got, all[:200]) {
		t.Errorf("of more than the state keeps there are %d, history %+v, the mirror was asked %v", len(got), history, m.asked)
	}
	id := fsm.NewID()
	g.must(t, fsm.DeploymentCreate{ID: id, Project: "brief", Create: true, Spec: fsm.DefaultSpec(), Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("a", 64), Format: "tar.gz", Size: 1}})
	m.look(g)
	g.must(t, fsm.DeploymentCancel{ID: id})
	g.must(t, fsm.ProjectDelete{Name: "brief"})
	if got, history := list(50); history == nil || len(m.asked) != 1 || got[0] != id || !slices.Equal(history.Items, got[:1]) {
		t.Errorf("after a project was deleted there are %d, history %+v, the mirror was asked %v", len(got), history, m.asked)
	}
}

// A new cluster has its full history, with or without a mirror.
func TestCompleteListDoesNotQueryTheMirror(t *testing.T) {
	m := &memory{has: map[string]fsm.Deployment{}}
	g := newGroup(t, 1, func(d *httpapi.Deps) { d.Mirror = m })
	g.must(t, fsm.DeploymentCreate{ID: fsm.NewID(), Project: "blog", Create: true, Spec: fsm.DefaultSpec(), Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("a", 64), Format: "tar.gz", Size: 1}})
	page, err := g.client(t, adminSecret, 0).Deployments(t.Context(), client.Filter{})
	if err != nil || len(page.Items) != 1 || page.History != nil || len(m.asked) != 0 {
		t.Errorf("%d deployments, history %+v, the mirror was asked %v, %v", len(page.Items), page.History, m.asked, err)
	}
}

func TestListWithoutAMirrorReportsMissingHistory(t *testing.T) {
	testtier.Slow(t)
	g, _ := past(t, nil, func(*group) {})
	for path, said := range map[string]bool{"/api/projects/busy/deployments?limit=200": true, "/api/projects/quiet/deployments": false, "/api/projects/busy/deployments?limit=20": false, "/api/deployments?limit=200": true} {
		res := g.ask(t, "GET", path, "")
		body := read(t, res)
		if got := strings.Contains(body, "no PostgreSQL mirror is configured"); res.StatusCode != http.StatusOK || got != said || (res.Header.Get(api.HeaderHistory) == api.HistoryUnavailable) != said {
			t.Errorf("%s: %s, said %v, header %q", path, res.Status, got, res.Header.Get(api.HeaderHistory))
		}
	}
}

func TestPrunedDeploymentIsInTheMirror(t *testing.T) {
	m := &memory{has: map[string]fsm.Deployment{}}
	g, all := past(t, m, m.look)
	oldest := all[len(all)-2]
	res := g.ask(t, "GET", "/api/deployments/"+oldest, "")
	var got api.PastDeployment
	if err := json.Unmarshal([]byte(read(t, res)), &got); err != nil {
		t.Fatal(err)
	}
	if res.StatusCode != http.StatusOK || got.ID != oldest || got.Project != "busy" || len(got.Events) == 0 || !got.History.Available || res.Header.Get(api.HeaderHistory) != api.HistoryMirror {
		t.Errorf("%s, %+v", res.Status, got)
	}
	if res := g.ask(t, "GET", "/api/deployments/"+all[0], ""); res.Header.Get(api.HeaderHistory) != "" {
		t.Error("what is kept is said to be history")
	}
	for _, path := range []string{"/api/deployments/" + fsm.NewID(), "/api/projects/nothing/deployments"} {
		if res := g.ask(t, "GET", path, ""); res.StatusCode != http.StatusNotFound {
			t.Errorf("%s, of what never was: %s", path, res.Status)
		}
	}
	m.err = errs.New(errs.Unavailable, "the database does not answer")
	for _, path := range []string{"/api/deployments/" + oldest, "/api/projects/nothing/deployments"} { // it is unknown whether it ever existed
		if res := g.ask(t, "GET", path, ""); res.StatusCode != http.StatusServiceUnavailable || !strings.Contains(read(t, res), "the PostgreSQL mirror is unreachable: the database does not answer") {
			t.Errorf("%s, while the mirror does not answer: %s", path, res.Status)
		}
	}
}

// A deleted project's deployments can still be listed.
func TestADeletedProjectsDeployments(t *testing.T) {
	testtier.Slow(t)
	m := &memory{has: map[string]fsm.Deployment{}}
	g, all := past(t, m, m.look)
	g.must(t, fsm.ProjectDelete{Name: "quiet"})
	page, err := g.client(t, adminSecret, 0).Deployments(t.Context(), client.Filter{Project: "quiet"})
	if err != nil || len(page.Items) != 4 || page.History == nil || len(page.History.Items) != 4 || page.Items[3].ID != all[len(all)-1] {
		t.Errorf("%+v, %v", page, err)
	}
}

func TestBeforeIsAnID(t *testing.T) {
	g := newGroup(t, 1, nil)
	for _, query := range []string{"before=x", "before=" + fsm.NewID() + "&cursor=ZGVwbG95bWVudHM6MDFBUlozTkRFS1RTVjRSUkZGUTY5RzVGQVY"} {
		if res := g.ask(t, "GET", "/api/deployments?"+query, ""); res.StatusCode != http.StatusBadRequest || !strings.Contains(read(t, res), `"field":"before"`) {
			t.Errorf("%s: %s", query, res.Status)
		}
	}
}
