package dashboard_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"kontiki/fsm"
)

func TestAnEmptyVolumeIsAcceptedOnlyWithConfirmation(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level7}, fsm.ProjectCreate{Name: "shop"},
		fsm.VolumesKeep{Project: "shop", Kept: []fsm.KeptVolumes{{Digest: "sha256:" + strings.Repeat("a", 64), Size: 1, Names: []string{"data"}, From: "old", Holder: "n1"}}},
		fsm.ClusterLevel{Level: fsm.Level8}, fsm.VolumesKeep{Project: "shop"}) // the data of a restore is discarded
	me := c.signIn(t)
	_, body := c.get(t, "/projects/shop")
	wantText(t, "/projects/shop", body, "is missing on old", "kontiki volume restore shop", "Start with empty volume")

	form := url.Values{"volume": {"data"}, "node": {"old"}, "confirm": {"yes"}}
	if res, _ := c.submit(t, me, "/projects/shop", "/projects/shop/volumes/accept-empty", form); res.StatusCode == http.StatusSeeOther || len(c.State().Project("shop").Volumes) != 1 {
		t.Fatalf("without confirmation: %s", res.Status)
	}
	form.Set("confirm", "shop")
	form.Del("once")
	res, body := c.submit(t, me, "/projects/shop", "/projects/shop/volumes/accept-empty", form)
	wantRedirect(t, "accept", res, body, "/projects/shop")
	if left := c.State().Project("shop").Volumes; len(left) > 0 {
		t.Errorf("%+v is still recorded", left)
	}
}

func TestDeletePlanSaysWhichVolumesAreLost(t *testing.T) {
	c := newCluster(t)
	c.Must(t, fsm.ClusterLevel{Level: fsm.Level7}, fsm.ProjectCreate{Name: "shop"},
		fsm.VolumesKeep{Project: "shop", Kept: []fsm.KeptVolumes{{Digest: digest, Size: 1, Names: []string{"data"}, From: "old", Holder: "n1"}}},
		fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.VolumesKeep{Project: "shop"}) // the volume is now missing
	text := c.text(t, c.signIn(t), "/projects/shop?delete=plan")
	wantText(t, "the plan", text, "delete project shop (no live deployment)", "permanently delete volume data on old (missing)")
	wantNoText(t, "the plan", text, "trash for 7 days")
}

func TestAProjectIsDeletedOnlyAsPlanned(t *testing.T) {
	c := newServicesCluster(t)
	c.Must(t, fsm.ProjectCreate{Name: "db"})
	const page, action = "/projects/db?delete=plan", "/projects/db/delete"
	operator, empty := c.cookie(t, c.tokenFor(t, fsm.Operator)), c.State().DeletionDigest(c.State().Project("db"))
	_, body := c.get(t, page)
	wantText(t, page, body, `name="plan_digest" value="`+empty)
	c.Must(t, fsm.ProjectDelete{Name: "db"})
	c.deployDatabase(t, "db")
	_, body = c.submit(t, operator, page, action, url.Values{"name": {"db"}, "plan_digest": {empty}})
	if wantText(t, "the response", body, "has changed since the plan was shown"); c.State().Project("db") == nil {
		t.Fatal("the project was deleted")
	}
	res, body := c.submit(t, operator, page, action, url.Values{"name": {"db"}})
	wantRedirect(t, "the deletion", res, body, "/")
}

func TestAMissingVolumeOffersItsSnapshot(t *testing.T) {
	c := newServicesCluster(t)
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "files", Path: "/files"}}
	c.DeployImage(t, "db", "n1", spec)
	c.Must(t, fsm.SnapshotCreate{Project: "db"})
	c.finishSnapshot(t, "db", "n2")
	c.Must(t, fsm.VolumesReport{Project: "db", Node: "n1", Volumes: []fsm.FoundVolume{{Name: "data", Generation: c.State().Project("db").VolumeGeneration("data", "n1")}}})
	c.wantPage(t, "/projects/db", `"/projects/db/volumes?restore=1&amp;volume=data#selected"`, "another snapshot")
	c.wantPage(t, "/projects/db/volumes?restore=1&volume=data", "<option selected>data<", "<option selected>files<")

	c.StartRecovery(t, "db", "data")
	c.Must(t, fsm.RestoreReport{Project: "db", ID: c.State().Project("db").Restore.ID, Phase: fsm.RestoreVerifying, Error: "a pack is damaged"})
	c.wantPage(t, "/projects/db", `"/projects/db/volumes#snapshots"`, "?restore=1")
}

func TestTheVolumesOfOneDeletionAreRestoredTogether(t *testing.T) {
	c := newServicesCluster(t)
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "files", Path: "/files"}}
	for _, project := range []string{"db", "db", "wiki"} {
		c.DeployImage(t, project, "n1", spec)
		c.Must(t, fsm.ProjectDelete{Name: project})
	}
	trash := c.State().Trash()
	oldFiles, data, files := trash[1].ID, trash[2].ID, trash[3].ID
	action := "/projects/db/trash/" + data + "/restore"
	_, body := c.get(t, "/trash")
	_, form, _ := strings.Cut(body, action)
	form, _, _ = strings.Cut(form, "</form>")
	wantText(t, "the form", form, `name="also" value="`+files+`" checked>`, `name="also" value="`+oldFiles+`">`)
	wantNoText(t, "the form", form, trash[0].ID, trash[5].ID)

	res, body := c.submit(t, c.signIn(t), "/trash", action, url.Values{"confirm": {"db"}, "also": {files}})
	wantRedirect(t, "restore", res, body, "/projects/db/volumes")
	if volumes := c.State().Project("db").Volumes; len(volumes) != 2 {
		t.Errorf("the restored volumes are %+v", volumes)
	}
}
