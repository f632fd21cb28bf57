package dashboard_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
)

// deployDatabase deploys a project with a volume on n1.
func (c *cluster) deployDatabase(t *testing.T, project string) {
	t.Helper()
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	c.DeployImage(t, project, "n1", spec)
}

// finishSnapshot completes the project's newest snapshot, and copies it to the nodes.
func (c *cluster) finishSnapshot(t *testing.T, project string, copies ...string) {
	t.Helper()
	ref := c.State().VolumeSnapshot(project, c.State().Project(project).LastSnapshot).Ref()
	c.Must(t, fsm.SnapshotReport{Ref: ref, Root: digest, Size: 5 << 20, Added: 1 << 20})
	for _, node := range copies {
		c.Must(t, fsm.SnapshotCopy{Ref: ref, Node: node})
	}
}

func TestSnapshotsAreCreatedRestoredAndDeleted(t *testing.T) {
	c := newServicesCluster(t)
	c.deployDatabase(t, "db")
	const page, snapshots = "/projects/db/volumes", "/projects/db/snapshots"
	operator, viewer := c.cookie(t, c.tokenFor(t, fsm.Operator)), c.as(t, fsm.Grant{Role: fsm.Viewer, Projects: []string{"db"}})
	wantText(t, "/", c.text(t, viewer, "/"), "1 volume has no copy on another node")
	wantText(t, "/projects/db", c.text(t, viewer, "/projects/db"), "No copy on another node")
	wantText(t, page, c.text(t, viewer, page), "No copy on another node", "No snapshots yet", "requires the deployer role")

	for range 2 {
		res, body := c.submit(t, operator, page, snapshots, nil)
		wantRedirect(t, "create", res, body, page)
		c.finishSnapshot(t, "db", "n2")
	}
	text := c.text(t, viewer, page)
	wantText(t, page, text, "Snapshot 2 (", "is on n2", "1 complete manual data n1 n1, n2")
	wantNoText(t, page, text, "Restore", "Delete", "No copy")
	wantNoText(t, "/", c.text(t, viewer, "/"), "no copy on another node")
	for _, action := range []string{"", "/1/restore", "/1/delete"} {
		res, body := c.postForm(t, viewer, snapshots+action, url.Values{"confirm": {"db"}})
		check(t, "a viewer's "+snapshots+action, http.StatusForbidden, res, body)
	}

	res, body := c.submit(t, operator, page+"?delete=2", snapshots+"/2/delete", nil)
	wantRedirect(t, "delete", res, body, page)
	if c.State().VolumeSnapshot("db", 2) != nil {
		t.Error("the snapshot was not deleted")
	}
	res, body = c.submit(t, operator, page+"?restore=1", snapshots+"/1/restore", url.Values{"confirm": {"yes"}})
	if res.StatusCode == http.StatusSeeOther || c.State().Project("db").Restore != nil {
		t.Fatalf("a restore without confirmation: %s", body)
	}
	res, body = c.submit(t, operator, page+"?restore=1", snapshots+"/1/restore", url.Values{"confirm": {"db"}})
	wantRedirect(t, "restore", res, body, page)
	wantText(t, page, c.text(t, viewer, page), "Restoring snapshot 1 verifying")
	c.Must(t, fsm.RestoreReport{Project: "db", ID: c.State().Project("db").Restore.ID, Phase: fsm.RestoreVerifying, Error: "a pack is damaged"})
	wantText(t, page, c.text(t, viewer, page), "Restore of snapshot 1 failed A pack is damaged.")
}

func TestVolumesPageNamesASkippedSnapshot(t *testing.T) {
	c := newServicesCluster(t)
	c.deployDatabase(t, "db")
	for range 2 {
		c.Must(t, fsm.SnapshotCreate{Project: "db"})
		c.finishSnapshot(t, "db")
	}
	ref := c.State().VolumeSnapshot("db", 2).Ref()
	c.Must(t, fsm.SnapshotS3Copy{Ref: ref, S3: "s3://bucket/db"}, fsm.SnapshotCopy{Ref: ref, Node: "n1", Lost: true})
	const page = "/projects/db/volumes"
	wantText(t, page, c.text(t, c.signIn(t), page), "Snapshot size", "Snapshot 2 is newer, but its only copy is in an S3 bucket")
}

func TestNodePageShowsTheImpactOfAFailure(t *testing.T) {
	c := newServicesCluster(t)
	c.deployDatabase(t, "db")
	c.deployDatabase(t, "wiki")
	c.Must(t, fsm.SnapshotCreate{Project: "db"})
	c.finishSnapshot(t, "db", "n2")
	wantText(t, "/nodes/n1", c.text(t, c.signIn(t), "/nodes/n1"), "Impact if n1 fails", "Lost (1 of 2 voters left, 2 required)",
		"down db , wiki Its volumes are on n1.", "db , volume data Writes since snapshot 1", "wiki , volume data All data")
}

func TestLimitedTokensSeeOnlyTheirOwnVolumes(t *testing.T) {
	c := newServicesCluster(t)
	c.deployDatabase(t, "db")
	c.deployDatabase(t, "other")
	viewer := c.as(t, fsm.Grant{Role: fsm.Viewer, Projects: []string{"db"}})
	secret, err := base64.RawURLEncoding.DecodeString(viewer.Value)
	if err != nil {
		t.Fatal(err)
	}
	get := func(path string) *httptest.ResponseRecorder {
		r, w := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, http.NoBody), httptest.NewRecorder()
		r.Header.Set("Authorization", "Bearer "+string(secret))
		c.api.ServeHTTP(w, r)
		return w
	}
	var volumes api.Volumes
	if err := json.Unmarshal(get("/api/volumes").Body.Bytes(), &volumes); err != nil || len(volumes.Items) != 1 || volumes.Items[0].Project != "db" {
		t.Errorf("the volumes are %+v: %v", volumes.Items, err)
	}
	if w := get("/api/cluster/peers/n1/impact"); w.Code != http.StatusForbidden {
		t.Errorf("the impact of a node: %d %s", w.Code, w.Body)
	}
	wantText(t, "/", c.text(t, viewer, "/"), "1 volume has no copy on another node. See db .")
}

func TestVolumesAreMoved(t *testing.T) {
	c := newServicesCluster(t)
	c.deployDatabase(t, "db")
	const page, form = "/projects/db/volumes", "/projects/db/volumes?move=data&from=n1"
	operator, viewer := c.cookie(t, c.tokenFor(t, fsm.Operator)), c.as(t, fsm.Grant{Role: fsm.Viewer, Projects: []string{"db"}})
	wantNoText(t, page, c.text(t, viewer, page), "Move")
	wantText(t, form, c.text(t, viewer, form), "Move data from n1?", "Target node n2", "requires the operator role")
	wantText(t, page, c.text(t, operator, page+"?move=other&from=n1"), "Cannot move the volume")

	res, body := c.submit(t, operator, form, page+"/move", url.Values{"to": {"n2"}})
	wantRedirect(t, "move", res, body, page)
	wantText(t, page, c.text(t, viewer, page), "Moving data from n1 to n2 copying")
	res, body = c.submit(t, operator, page, page+"/move/cancel", nil)
	wantRedirect(t, "cancel", res, body, page)
	if c.State().Project("db").Restore.Active() {
		t.Error("the move was not canceled")
	}
	wantNoText(t, page, c.text(t, viewer, page), "Moving", "Moved")
}

func TestOnlyTheSnapshotThatWasShownIsDeleted(t *testing.T) {
	c := newServicesCluster(t)
	const page, action = "/projects/db/volumes?delete=1", "/projects/db/snapshots/1/delete"
	create := func() url.Values {
		c.deployDatabase(t, "db")
		c.Must(t, fsm.SnapshotCreate{Project: "db"})
		index := fmt.Sprint(c.State().VolumeSnapshot("db", 1).CreateIndex)
		_, body := c.get(t, page)
		wantText(t, page, body, `name="create_index" value="`+index+`"`)
		return url.Values{"create_index": {index}}
	}
	operator, outdated := c.cookie(t, c.tokenFor(t, fsm.Operator)), create()
	c.Must(t, fsm.ProjectDelete{Name: "db"})
	current := create()
	_, body := c.submit(t, operator, page, action, outdated)
	if wantText(t, "the response", body, "has been replaced since it was shown"); c.State().VolumeSnapshot("db", 1) == nil {
		t.Fatal("the new project's snapshot was deleted")
	}
	res, body := c.submit(t, operator, page, action, current)
	wantRedirect(t, "the deletion", res, body, "/projects/db/volumes")
}

func TestASnapshotFromBeforeADataLossIsMarked(t *testing.T) {
	c := newServicesCluster(t)
	c.deployDatabase(t, "db")
	for _, size := range []int64{5 << 20, 0} {
		c.Must(t, fsm.SnapshotCreate{Project: "db"})
		ref := c.State().VolumeSnapshot("db", c.State().Project("db").LastSnapshot).Ref()
		c.Must(t, fsm.SnapshotReport{Ref: ref, Root: digest, Size: size, Sizes: map[string]int64{"data": size}})
	}
	const page, warning = "/projects/db/volumes", "may be the only copy"
	me := c.signIn(t)
	wantText(t, page, c.text(t, me, page), "Kept until", "Volume data may have lost data after this snapshot.")
	wantText(t, page, c.text(t, me, page+"?delete=1"), warning)
	wantNoText(t, page, c.text(t, me, page+"?delete=2"), warning)
}

func TestASnapshotOfReplacedDataIsMarked(t *testing.T) {
	c := newServicesCluster(t)
	c.deployDatabase(t, "db")
	for _, copies := range [][]string{{"n2"}, nil} {
		c.Must(t, fsm.SnapshotCreate{Project: "db"})
		c.finishSnapshot(t, "db", copies...)
	}
	id := fsm.NewID() // a failover from snapshot 1 replaces the data of snapshot 2
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost, Reason: "no contact"},
		fsm.FailoverStart{ID: id, Project: "db", From: "n1", To: "n2", Snapshot: 1}, fsm.FailoverReport{Project: "db", ID: id})
	for query, want := range map[string]int{"": 1, "?restore=1": 1, "?restore=2": 2} {
		text := c.text(t, c.signIn(t), "/projects/db/volumes"+query)
		if got := strings.Count(text, "The data of data in this snapshot has since been replaced"); got != want {
			t.Errorf("%q has %d warnings, want %d:\n%s", query, got, want, text)
		}
	}
}

func TestADamagedSnapshotCanBeRestored(t *testing.T) {
	c := newServicesCluster(t)
	c.deployDatabase(t, "db")
	c.Must(t, fsm.SnapshotCreate{Project: "db"})
	c.finishSnapshot(t, "db")
	c.Must(t, fsm.SnapshotCopy{Ref: c.State().VolumeSnapshot("db", 1).Ref(), Node: "n1", Lost: true})
	const page = "/projects/db/volumes"
	me := c.signIn(t)
	wantText(t, page, c.text(t, me, page), "1 damaged manual", "Restore Delete")
	wantText(t, page, c.text(t, me, page+"?restore=1"), "Every copy of this snapshot is damaged")
	res, body := c.submit(t, me, page+"?restore=1", "/projects/db/snapshots/1/restore", url.Values{"confirm": {"db"}})
	wantRedirect(t, "restore", res, body, page)
}

func TestTheRestoreFormWarnsOfANewPassword(t *testing.T) {
	c := newServicesCluster(t)
	id, spec := fsm.NewID(), fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/var/lib/mysql"}}
	c.Must(t, fsm.DeploymentCreate{ID: id, Project: "db", Create: true, Spec: spec, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "mariadb:11.4"}}},
		fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	c.FinishImage(t, id, "n1")
	c.Must(t, fsm.SnapshotCreate{Project: "db"})
	c.finishSnapshot(t, "db", "n2")
	const page, warning = "/projects/db/volumes?restore=1", "have been set since: DB_PASSWORD"
	operator := c.cookie(t, c.tokenFor(t, fsm.Operator))
	wantNoText(t, page, c.text(t, operator, page), "have been set since")
	change := fsm.NewCommand(fsm.ProjectEnv{Project: "db", Set: map[string]fsm.Sealed{"DB_PASSWORD": {Key: "k1", Box: []byte("new")}}}, "test")
	change.Time = c.State().VolumeSnapshot("db", 1).FinishedAt + 1000
	c.Append(change)
	wantText(t, page, c.text(t, operator, page), warning)
}
