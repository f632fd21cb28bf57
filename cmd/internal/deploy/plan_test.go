package deploy

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/detect"
	"kontiki/internal/upload"
)

func TestRenderPlan(t *testing.T) {
	older := api.PlanDeployment{ID: "D1", Number: 1, Label: "v1", Status: fsm.StatusActive}
	for _, tt := range []struct {
		name    string
		plan    api.Plan
		content upload.Content
		want    string
	}{
		{"the first of a new project", api.Plan{Project: "hello", CreateProject: true, Number: 1, Nodes: []string{"n1", "n2"}, Host: "hello.example.org"},
			upload.Content{Files: 301, Bytes: 686984}, `Plan for project hello:
  + create project hello, served at hello.example.org
  + upload 301 files, 670.9 KiB
  + run deployment #1 on n1, n2
`},
		{"a replacement in a queue", api.Plan{Project: "hello", Number: 4, Nodes: []string{"n1"}, Replaces: &older,
			Waits:   []api.PlanDeployment{{Number: 2, Status: fsm.StatusRunning}},
			Cancels: []api.PlanDeployment{{Number: 3, Status: fsm.StatusQueued}}},
			upload.Content{Path: "site.zip", Archive: true, Bytes: 10}, `Plan for project hello:
  + upload site.zip, 10 B
  - cancel deployment #3, which is queued
    wait for deployment #2 (running) to finish; its changes are not shown in this plan
  + run deployment #4 on n1
  ~ replace #1 (v1), which stays live until the new deployment is ready
`},
		{"no node is ready", api.Plan{Project: "hello", Number: 2}, upload.Content{Files: 1, Bytes: 1}, `Plan for project hello:
  + upload 1 file, 1 B
  + run deployment #2 on an eligible node (none is ready now)
`},
		{"more replicas than nodes", api.Plan{Project: "hello", Number: 2, Replicas: 99, Nodes: []string{"n1", "n2"}}, upload.Content{Files: 1, Bytes: 1}, `Plan for project hello:
  + upload 1 file, 1 B
  + run deployment #2 on n1, n2
  ! no node is available for 97 of 99 replicas: the project is degraded until more nodes are ready
`},
		{"a container beside the old one", api.Plan{Project: "app", Number: 4, Nodes: []string{"n2"}, Replaces: &older,
			Source: fsm.SourceImage, Kind: fsm.ArtifactImage, Stops: []api.PlanContainer{{Node: "n1", Number: 1}, {Node: "n2", Number: 1}}},
			upload.Content{Image: &fsm.Image{Reference: "nginx:1.27"}},
			`Plan for project app:
  + pull image nginx:1.27
  + run deployment #4 on n2
  ~ replace #1 (v1), which stays live until the new deployment is ready
  - remove the container of deployment #1 on n1 after its in-flight requests finish
  - remove the container of deployment #1 on n2 after its in-flight requests finish
`},
		{"changes and undecided nodes", api.Plan{Project: "app", Number: 2, NodesPending: true, Replicas: 2, Changes: []api.PlanChange{
			{Action: api.PlanAdd, Message: "add domain c.example.org"}, {Action: api.PlanUpdate, Message: "change port"},
			{Action: api.PlanRemove, Message: "reset command to its default"}, {Action: api.PlanRemove, Message: "remove variable A", Warning: true}}},
			upload.Content{Files: 1, Bytes: 1}, `Plan for project app:
  + upload 1 file, 1 B
  + add domain c.example.org
  ~ change port
  - reset command to its default
  ! remove variable A
  + run deployment #2 on nodes to be chosen later
`},
		{"a container that cannot overlap", api.Plan{Project: "app", Number: 4, Nodes: []string{"n1"}, Replaces: &older,
			Kind: fsm.ArtifactImage, StopFirst: true, DownAtMost: 90_000, Stops: []api.PlanContainer{{Node: "n1", Number: 1}}},
			upload.Content{Files: 2, Bytes: 2048, Kind: fsm.ArtifactImage}, `Plan for project app:
  + upload 2 files, 2.0 KiB
  + build an image from the source
  - stop the container of deployment #1 on n1 first, because both deployments use the same volumes
  ! app is unavailable until the new container is healthy (at most 1m30s)
  + run deployment #4 on n1
  ~ replace #1 (v1)
`},
		{"an image that keeps data", api.Plan{Project: "app", Number: 4, Nodes: []string{"n1"}, Replaces: &older,
			Kind: fsm.ArtifactImage, StopFirst: true, ImageData: []string{"/data", "/srv"}, StopGrace: 10_000, DownAtMost: 90_000,
			Stops: []api.PlanContainer{{Node: "n1", Number: 1}}},
			upload.Content{Image: &fsm.Image{Reference: "db:2"}}, `Plan for project app:
  + pull image db:2
  - stop the container of deployment #1 on n1 first (grace period 10s), because it stores data in /data, /srv
  ! app is unavailable until the new container is healthy (at most 1m30s)
    the data in /data, /srv is kept only if the new image declares a VOLUME at the same path. If the path has changed, the deployment fails
    existing volume data is mounted over the image's files at these paths; to discard that data and use the image's files, set image_volumes: fresh
  + run deployment #4 on n1
  ~ replace #1 (v1)
`},
		{"beside one that keeps data", api.Plan{Project: "app", Number: 4, Nodes: []string{"n1"}, Replaces: &older, ImageData: []string{"/data"}},
			upload.Content{Image: &fsm.Image{Reference: "db:2"}}, `Plan for project app:
  + pull image db:2
    the data in /data is kept only if the new image declares a VOLUME at the same path. If the path has changed, the deployment fails
    existing volume data is mounted over the image's files at these paths; to discard that data and use the image's files, set image_volumes: fresh
  + run deployment #4 on n1
  ~ replace #1 (v1), which stays live until the new deployment is ready
`},
		{"a repository in place of a container with volumes", api.Plan{Project: "app", Number: 4, Nodes: []string{"n1"}, Replaces: &older,
			StopFirst: true, Supposed: true, DownAtMost: 90_000, Stops: []api.PlanContainer{{Node: "n1", Number: 1}}},
			upload.Content{Git: &fsm.Git{URL: "https://git.example.org/app.git"}}, `Plan for project app:
  + clone https://git.example.org/app.git at its default branch
  - stop the container of deployment #1 on n1 first, because both deployments use the same volumes
  ! app is unavailable until the new container is healthy (at most 1m30s)
    this plan assumes that the volumes in kontiki.yaml have not changed
  + run deployment #4 on n1
  ~ replace #1 (v1)
`},
		{"an archive in place of a container", api.Plan{Project: "app", Number: 4, Nodes: []string{"n1"}, Replaces: &older,
			Supposed: true, Stops: []api.PlanContainer{{Node: "n1", Number: 1}, {Node: "n2", Number: 1}}},
			upload.Content{Path: "app.tar", Archive: true, Bytes: 10}, `Plan for project app:
  + upload app.tar, 10 B
  ! if the new kontiki.yaml declares volumes, the container of deployment #1 on n1 is stopped before the new one starts
  + run deployment #4 on n1
  ~ replace #1 (v1), which stays live until the new deployment is ready
  - remove the container of deployment #1 on n1 after its in-flight requests finish
  - remove the container of deployment #1 on n2 after its in-flight requests finish
`},
		{"a folder without its large files", api.Plan{Project: "app", Number: 1, Nodes: []string{"n1"}},
			upload.Content{Files: 3, Bytes: 10, LFSPointers: []string{"a.png", "b.png"}}, `Plan for project app:
  + upload 3 files, 10 B
  ! 2 files are Git LFS pointers, not the actual content: a.png, b.png; run ` + "`git lfs pull`" + ` before you deploy the folder
  + run deployment #1 on n1
`},
		{"an image without a registry", api.Plan{Project: "app", Number: 1, Nodes: []string{"n1"}},
			upload.Content{Image: &fsm.Image{Reference: "mine:1", Pull: fsm.PullNever}}, `Plan for project app:
  + use the local image mine:1 without pulling it
  + run deployment #1 on n1
`},
		{"a preview of a repository", api.Plan{Project: "app", Number: 5, Nodes: []string{"n1"}, Preview: true},
			upload.Content{Git: &fsm.Git{URL: "https://git.example.org/app.git", Ref: "next"}}, `Plan for project app:
  + clone https://git.example.org/app.git at next
  + run preview #5 on n1
    no changes to project app
`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if diff := cmp.Diff(tt.want, renderPlan(tt.plan, tt.content)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// A plan request marks a source that is not read locally as unread. Directories and images are fully known.
func TestLegacyPlanRequest(t *testing.T) {
	volumes := api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}
	for _, tt := range []struct {
		name              string
		in                api.Deploy
		content           upload.Content
		exclusive, unread bool
	}{
		{"a service that may overlap", api.Deploy{Spec: api.Spec{Overlap: new(true)}}, upload.Content{Image: &fsm.Image{Reference: "i"}}, false, false},
		{"a folder", api.Deploy{Complete: true}, upload.Content{Path: ".", Files: 1}, false, false},
		{"a folder with volumes", api.Deploy{Complete: true, Spec: volumes}, upload.Content{Path: ".", Files: 1}, true, false},
		{"an archive", api.Deploy{}, upload.Content{Path: "site.tar", Archive: true}, false, true},
		{"a repository", api.Deploy{}, upload.Content{Git: &fsm.Git{URL: "u"}}, false, true},
		{"an image", api.Deploy{}, upload.Content{Image: &fsm.Image{Reference: "i"}}, false, false},
	} {
		if got := legacyPlanRequest(tt.in, tt.content); got.Exclusive != tt.exclusive || got.Unread != tt.unread || got.Overlap != (tt.in.Spec.Overlap != nil) {
			t.Errorf("%s: %+v", tt.name, got)
		}
	}
}

func TestAnEarlierNodeAcceptsAHookWithoutASchedule(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), `"off"`) {
			w.WriteHeader(http.StatusBadRequest)
			io.WriteString(w, `{"error": {"code": "`+string(errs.UnknownField)+`", "message": "unknown field off"}}`)
			return
		}
		io.WriteString(w, `{"number": 2}`)
	}))
	defer node.Close()
	c, err := client.New(client.Config{Addresses: []string{node.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	hook := &fsm.SnapshotHook{Command: []string{"dump"}, Volume: "dumps"}
	in := api.Deploy{Spec: api.Spec{Snapshots: &fsm.SnapshotPolicy{Hook: hook, Off: true}}}
	plan, err := fetchPlan(t.Context(), c, "shop", &in, upload.Content{})
	if err != nil || plan.Number != 2 || *in.Spec.Snapshots != (fsm.SnapshotPolicy{Hook: hook}) {
		t.Errorf("plan %+v, policy %+v, error %v", plan, in.Spec.Snapshots, err)
	}
}

// planNode answers requests for a plan without a network.
type planNode func(api.PlanRequest) api.Plan

func (n planNode) RoundTrip(r *http.Request) (*http.Response, error) {
	var in api.PlanRequest
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		return nil, err
	}
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	err := json.NewEncoder(w).Encode(n(in))
	return w.Result(), err
}

func TestASingleContainerIsComparedOnlyWithLiveServices(t *testing.T) {
	for want, changes := range map[int][]api.PlanChange{0: nil, 1: {{Kind: api.ChangeService}}} {
		var sent []string
		c, err := client.New(client.Config{Addresses: []string{"https://node.invalid"}, HTTPClient: &http.Client{Transport: planNode(func(in api.PlanRequest) api.Plan {
			sent = in.Services
			return api.Plan{Changes: changes}
		})}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := fetchPlan(t.Context(), c, "shop", &api.Deploy{}, upload.Content{Detected: &detect.Plan{}}); err != nil || len(sent) != want {
			t.Errorf("with the changes %v, the request has the services %q: %v", changes, sent, err)
		}
	}
}
