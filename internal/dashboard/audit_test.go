package dashboard_test

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

func TestTheAuditCanBeSearchedAndExported(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	cmd := fsm.NewCommand(fsm.ProjectCreate{Name: "shop"}, hostile)
	cmd.Caller = &fsm.Caller{Token: hostile, Address: "203.0.113.7", Request: "r-1"}
	if _, err := c.Propose(t.Context(), cmd); err != nil {
		t.Fatal(err)
	}
	c.Must(t, fsm.ProjectCreate{Name: "blog"})
	if err := c.Try(fsm.ProjectCreate{Name: "blog"}); err == nil {
		t.Fatal("it was not rejected")
	}
	for path, want := range map[string][2]string{ // expected and unexpected text
		"/audit":                          {"203.0.113.7", "<img"},
		"/audit?object=shop":              {">shop<", ">blog<"},
		"/audit?who=203.0.113.7&span=7d":  {">shop<", ">blog<"},
		"/audit?what=refused":             {"denied: already exists", ">shop<"},
		"/audit?what=node&object=nothing": {"No matching entries", ">shop<"},
	} {
		res, text := c.get(t, path)
		if res.StatusCode != http.StatusOK || !strings.Contains(text, want[0]) || strings.Contains(text, want[1]) {
			t.Errorf("%s returns %d, with %s: %t, with %s: %t", path, res.StatusCode, want[0], strings.Contains(text, want[0]), want[1], strings.Contains(text, want[1]))
		}
	}
	res, text := c.get(t, "/audit/export?object=shop&format=csv")
	if !strings.HasPrefix(res.Header.Get("Content-Disposition"), "attachment") || !strings.HasPrefix(text, "time,who") || strings.Count(text, "\n") != 2 {
		t.Errorf("the export is %v %q", res.Header, text)
	}
}

func TestAuditExportErrorIsJSON(t *testing.T) {
	res, text := newCluster(t).get(t, "/audit/export?format=pdf")
	var body api.ErrorBody
	if err := json.Unmarshal([]byte(text), &body); err != nil || res.StatusCode != errs.Status(errs.Invalid) || body.Error.Field != "format" ||
		!strings.HasPrefix(res.Header.Get("Content-Type"), api.ContentTypeJSON) {
		t.Errorf("got %d %v %q: %v", res.StatusCode, res.Header, text, err)
	}
}

func TestAuditShowsChangesAndHidesAutomaticOnes(t *testing.T) {
	c := newCluster(t)
	c.useNewestLevel(t)
	c.Must(t, fsm.ProjectCreate{Name: "shop"})
	for range 2 {
		sealed, _ := sealer{}.SealSecret(t.Context(), "shop", "s3cr3t") // never fails
		c.Must(t, fsm.ProjectEnv{Project: "shop", Set: map[string]fsm.Sealed{"DATABASE_URL": sealed}})
	}
	res, body := c.submit(t, c.signIn(t), "/settings/deployments", "/settings/deployments", url.Values{"keep": {"7"}})
	wantRedirect(t, "settings", res, body, "/settings/deployments?saved")
	if _, err := c.Propose(t.Context(), fsm.NewCommand(fsm.NodeDrain{ID: "n2"}, fsm.NodeActor("n1"))); err != nil {
		t.Fatal(err)
	}
	c.wantPage(t, "/audit", "keep: 5 → 7", "drain started")
	c.wantPage(t, "/audit", "added DATABASE_URL", "s3cr3t")
	c.wantPage(t, "/audit?automatic=show", "drain started", "are hidden")
	c.wantPage(t, "/audit?who=node:n1", "drain started", "keep:")
	c.wantPage(t, "/audit", "updated DATABASE_URL", "s3cr3t")
}
