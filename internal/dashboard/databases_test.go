package dashboard_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestAddDatabaseFromTheProjectPage(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.SecretKey{Key: "key-1"}, fsm.ProjectCreate{Name: "shop"})
	me := c.signIn(t)
	_, body := c.get(t, "/projects/shop")
	wantText(t, "/projects/shop", body, "Add a database", "kontiki db add shop postgres")

	for _, text := range fsmtest.Hostile {
		res, body := c.submit(t, me, "/projects/shop", "/projects/shop/databases", url.Values{"engine": {"postgres"}, "name": {"!" + text}})
		if shown(t, "the refusal", body); res.StatusCode == http.StatusSeeOther {
			t.Fatalf("the name %q was accepted", text)
		}
	}
	res, body := c.submit(t, me, "/projects/shop", "/projects/shop/databases", url.Values{"engine": {"postgres"}, "image": {"postgres:17"}})
	if wantText(t, "the warning", body, "names no Debian release"); res.StatusCode == http.StatusSeeOther {
		t.Fatal("the database was added although its plan has a warning")
	}
	res, _ = c.submit(t, me, "/projects/shop", "/projects/shop/databases", url.Values{"engine": {"redis"}, "variable": {"CACHE_URL"}})
	id, queued := strings.CutPrefix(res.Header.Get("Location"), "/deployments/")
	if !queued {
		t.Fatalf("the form responds with %s", res.Status)
	}
	pages := func() {
		for _, path := range []string{"/", "/deployments/" + id, "/projects/shop/logs", "/deploy?project=shop", "/projects/shop"} {
			res, body = c.get(t, path)
			check(t, path, http.StatusOK, res, body)
		}
	}
	pages()
	c.Run(t, id, "n1", nil)
	pages()
	wantText(t, "/projects/shop", body, "CACHE_URL", "redis:7.4-bookworm", "The application has not been deployed yet")

	db := c.State().AttachedDatabases("shop")[0]
	c.Must(t, fsm.HealthNote{Deployment: db.ID, Status: fsm.HealthUnhealthy, Reason: `<img src=x onerror="alert(1)">`})
	_, body = c.get(t, "/projects/shop")
	if !strings.Contains(shown(t, "/projects/shop", body), `<img src=x onerror="alert(1)">`) {
		t.Error("the database's health reason is not shown as text")
	}
}

func TestADatabaseIsAddedOnARestoredVolume(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.SecretKey{Key: "key-1"}, fsm.ProjectCreate{Name: "shop"})
	me := c.signIn(t)
	add := func(form url.Values) (id, text string) {
		res, body := c.submit(t, me, "/projects/shop", "/projects/shop/databases", form)
		return strings.TrimPrefix(res.Header.Get("Location"), "/deployments/"), textOf(body)
	}
	redis := url.Values{"engine": {"redis"}}
	id, _ := add(redis)
	c.Run(t, id, "n1", nil)
	c.Must(t, fsm.ProjectDelete{Name: "shop"}, fsm.ProjectCreate{Name: "shop"})
	_, text := add(redis)
	wantText(t, "the warning", text, "add the database with “Reuse existing volume”")

	c.Must(t, fsm.TrashRestore{Project: "shop", IDs: []string{c.State().Trash()[0].ID}})
	_, text = add(redis)
	wantText(t, "the refusal", text, "on that data with “Reuse existing volume”")
	_, text = add(url.Values{"engine": {"postgres"}, "name": {"redis"}})
	wantText(t, "the refusal of another engine", text, "select its engine and “Reuse existing volume”")

	c.wantPage(t, "/projects/shop", `name="reuse_volume"`, "--reuse-volume")
	redis.Set("reuse_volume", "true")
	if id, text = add(redis); id == "" {
		t.Errorf("the database was not added: %s", text)
	}
}
