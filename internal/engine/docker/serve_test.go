package docker

import (
	"net/http"
	"slices"
	"testing"

	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
	"kontiki/internal/ingress/proxy"
)

func TestServeRelease(t *testing.T) {
	t.Parallel()
	e := open(t)
	e.release(t, "shop", "r1")
	e.release(t, "shop", "r2")
	e.ensure(t, "shop")
	for _, id := range []string{"r1", "r2"} {
		rec, err := e.ask("shop", id)
		if err != nil || rec.Body.String() != id || !slices.Equal(rec.Header()[proxy.HeaderRelease], []string{id}) {
			t.Errorf("answered %q with %v, %v", rec.Body, rec.Header(), err)
		}
		if got := rec.Header().Get("Asked"); got != "shop.example /a//b%2Fc?x=1;y=%zz 10.1.2.3" {
			t.Errorf("the server was asked %q", got)
		}
	}
	if rec, err := e.ask("shop", "r3"); err == nil || rec.Body.Len() != 0 || len(rec.Header()) != 0 {
		t.Errorf("a release that is not there: %d %q, %v", rec.Code, rec.Body, err)
	}
	if _, err := e.ask("../x", "r1"); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("a bad name: %v", err)
	}
}

func TestServeReleaseFindsAServerThatMoved(t *testing.T) {
	t.Parallel()
	e := open(t)
	e.release(t, "shop", "r1")
	e.ensure(t, "shop")
	e.Limits.Again = 0
	grace := 0
	if err := e.API.ContainerRestart(t.Context(), e.only(t).ID, container.StopOptions{Timeout: &grace}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "answered after a restart by hand", func() bool {
		rec, err := e.ask("shop", "r1")
		return err == nil && rec.Code == http.StatusOK && rec.Body.String() == "r1"
	})
	fresh, err := Open(t.Context(), e.Config) // a node that has just started
	if err != nil {
		t.Fatal(err)
	}
	defer fresh.Close()
	if rec, err := fresh.ask("shop", "r1"); err != nil || rec.Body.String() != "r1" {
		t.Errorf("answered %q, %v", rec.Body, err)
	}
}
