package docker

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/inventory"
)

// Resources with all of our labels are listed, and removed if they still match their description. Resources with only
// some labels, or of another node or cluster, are ignored.
func TestSystemRemainsAndTheirRemoval(t *testing.T) {
	t.Parallel()
	e := open(t)
	e.release(t, "blog", "r1")
	e.ensure(t, "blog")
	d := e.deploy(t, serving)
	inst := e.ensureApp(t, d, nil)
	serverID := e.only(t).ID
	partly := dockertest.Create(t, "", "partly-"+strings.ToLower(d.ID), d.Artifact.Image.ID,
		map[string]string{daemon.LabelCluster: e.Config.ClusterID, daemon.LabelProject: "shop", daemon.LabelDeployment: d.ID, daemon.LabelRole: daemon.RoleApp, daemon.LabelNode: "n1"})
	elsewhere := e.Labels(daemon.App("shop", d.ID))
	elsewhere[daemon.LabelNode] = "n2"
	others := dockertest.Create(t, "", "others-"+strings.ToLower(d.ID), d.Artifact.Image.ID, elsewhere)

	want := []inventory.Zombie{
		{Kind: inventory.ZombieContainer, ID: inst.Container, Project: "shop", Deployment: d.ID},
		{Kind: inventory.ZombieServer, ID: serverID, Project: "blog"},
	}
	got, err := e.ListOwned(t.Context())
	if err != nil || !reflect.DeepEqual(got[:min(2, len(got))], want) {
		t.Fatalf("there is %+v, %v", got, err)
	}
	for _, wrong := range []inventory.Zombie{
		{Kind: inventory.ZombieContainer, ID: partly, Project: "shop", Deployment: d.ID},
		{Kind: inventory.ZombieContainer, ID: others, Project: "shop", Deployment: d.ID},
		{Kind: inventory.ZombieContainer, ID: inst.Container, Project: "shop", Deployment: fsm.NewID()},
		{Kind: inventory.ZombieContainer, ID: inst.Container, Project: "shop"},
		{Kind: inventory.ZombieContainer, ID: strings.TrimPrefix(e.ContainerName(daemon.App("shop", d.ID)), "/"), Project: "shop", Deployment: d.ID},
		{Kind: inventory.ZombieServer, ID: inst.Container, Project: "shop"},
	} {
		if err := e.RemoveZombie(t.Context(), wrong, 0); errs.CodeOf(err) != errs.Conflict {
			t.Errorf("%+v: %v", wrong, err)
		}
	}
	for range 2 { // removing it again succeeds
		for _, x := range want {
			if err := e.RemoveZombie(t.Context(), x, 0); err != nil {
				t.Errorf("%+v: %v", x, err)
			}
		}
	}
	for _, id := range []string{partly, others} {
		if c, err := e.InspectContainer(t.Context(), id); err != nil || c.State.Status != container.StateRunning {
			t.Errorf("a foreign one is gone: %v", err)
		}
	}
	if got, err := e.ListOwned(t.Context()); err != nil || slices.ContainsFunc(got, func(x inventory.Zombie) bool { return x.Kind != inventory.ZombieImage }) {
		t.Errorf("there still is %+v, %v", got, err)
	}
}

func TestASlowImageSearchIsNotAnEngineFailure(t *testing.T) {
	ctx, timeOut := context.WithCancel(t.Context())
	defer timeOut()
	var e *Engine
	e = openAt(t, newEngine(t, "1.41", func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/containers/json"):
			_, _ = io.WriteString(w, "[]")
		case strings.HasSuffix(r.URL.Path, "/images/json"):
			tags := []string{e.AppTag("shop", fsm.NewID()), e.AppTag("shop", fsm.NewID())}
			_ = json.NewEncoder(w).Encode([]image.Summary{{ID: "sha256:new", Created: 2, RepoTags: tags}, {ID: "sha256:old", Created: 1, RepoTags: tags}})
		case strings.Contains(r.URL.Path, "sha256:new"):
			timeOut()
			<-r.Context().Done()
		default:
			_, _ = io.WriteString(w, `{"Id": "sha256:old"}`)
		}
	}))
	if got, err := e.ListOwned(ctx); err != nil || len(got) != 1 || got[0].ID != "sha256:old" || ctx.Err() == nil {
		t.Errorf("got %+v, %v, want the older image", got, err)
	}
}
