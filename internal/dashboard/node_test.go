package dashboard

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
)

func TestDrainPlanWarnsAboutWritableFolders(t *testing.T) {
	plan := api.DrainPlan{Node: "n1", State: fsm.NodeReady, Moves: []api.DrainMove{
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
}
