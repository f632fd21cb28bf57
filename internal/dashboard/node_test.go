package dashboard

import (
	"encoding/json"
	"net/http"
	"path"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
)

func TestDrainPlanWarnsAboutWritableFoldersAndJobs(t *testing.T) {
	plan := api.DrainPlan{Node: "n1", State: fsm.NodeReady, Jobs: []string{"shop/report"}, Moves: []api.DrainMove{
		{Project: "docs", To: []string{"n2"}}, {Project: "shop", Service: "web", To: []string{"n2"}, Folders: []string{"./cache", "./uploads"}}}}
	w := serveSignedIn(New(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var response any = struct{}{}
		if strings.HasSuffix(r.URL.Path, "/drain") {
			response = plan
		}
		if err := json.NewEncoder(w).Encode(response); err != nil {
			t.Error(err)
		}
	})), http.MethodGet, "/nodes/n1", nil)
	const want = "changes that shop (web) made to <code>./cache</code>, <code>./uploads</code> do not move"
	if body := w.Body.String(); !strings.Contains(body, want) || strings.Count(body, "Data is not moved") != 1 {
		t.Errorf("want one warning, %q, in\n%s", want, body)
	}
	if !strings.Contains(w.Body.String(), "Running jobs</span><span>shop/report") {
		t.Error("the plan omits the running job")
	}
}

func TestRemovalPlanWarnsAboutDataThatIsNotMoved(t *testing.T) {
	responses := map[string]any{
		"drain": api.DrainPlan{Node: "n1", State: fsm.NodeLost, Moves: []api.DrainMove{
			{Project: "media", Volumes: true, Unmanaged: true},
			{Project: "proxy", Volumes: true, Unmanaged: true, StaysWith: "web"},
			{Project: "wiki", To: []string{"n2"}, Databases: "/app/wiki.db"}}},
		"me": api.Me{Role: fsm.Admin},
	}
	w := serveSignedIn(New(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := json.NewEncoder(w).Encode(responses[path.Base(r.URL.Path)]); err != nil {
			t.Error(err)
		}
	})), http.MethodGet, "/nodes/n1?remove=plan", nil)
	_, panel, _ := strings.Cut(w.Body.String(), `id="remove"`)
	for _, want := range []string{"project media restarts on another node, which must have the data", "project wiki loses its data outside volumes: /app/wiki.db", `name="sure"`} {
		if !strings.Contains(panel, want) || strings.Contains(panel, "proxy") {
			t.Errorf("want %q, and no warning about proxy, in\n%s", want, panel)
		}
	}
}
