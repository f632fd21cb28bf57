package node

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/backup"
	"kontiki/internal/engine"
)

// bareEngine is an engine without volumes, as after a change of docker_host.
type bareEngine struct{ engine.Engine }

func (bareEngine) ReadVolumes(context.Context, string, io.Writer) ([]string, error) { return nil, nil }

// An engine that has none of a container's volumes has either lost them or is a different engine.
func TestVolumesThatTheEngineDoesNotHaveAreMissing(t *testing.T) {
	const image = "sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "127.0.0.1:1", Engine: fsm.EngineDocker})
	for project, volumes := range map[string][]fsm.Volume{"plain": nil, "shop": {{Name: "data", Path: "/data"}}} {
		id, spec := fsm.NewID(), fsm.DefaultSpec()
		spec.Container.Volumes = volumes
		log.Must(t, fsm.DeploymentCreate{ID: id, Project: project, Create: true, Spec: spec, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "registry.example.org/app:1"}}},
			fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
		for d := log.State().Deployment(id); d.Status == fsm.StatusRunning; d = log.State().Deployment(id) {
			r := fsm.StepReport{StepKey: fsm.StepKey{Deployment: id, Phase: d.Phase, Attempt: 1, Node: "n1"}}
			switch d.Phase {
			case fsm.PhasePullingSource:
				r.Resolved = &fsm.Resolved{ImageDigest: image}
				r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactImage, Bytes: 5, Image: &fsm.ImageRef{ID: image, Reference: "registry.example.org/app@" + image, Bytes: 5}}
			case fsm.PhaseUpdatingRoutes:
				r.Instance = &fsm.Instance{Node: "n1", Endpoint: "http://n1:80", Container: "c1"}
			}
			log.Must(t, r)
		}
	}
	n := &Node{identity: Identity{NodeID: "n1"}, containers: bareEngine{}}
	var c backup.Content
	if err := n.collectVolumes(t.Context(), log.State(), nil, &c, func() {}); err != nil {
		t.Fatal(err)
	}
	if said := lacks(c.Manifest); len(c.DataMissing) != 1 || !strings.Contains(said, "the volumes of project shop on node n1: its Docker engine has none") {
		t.Errorf("it lacks %q", said)
	}
}

func TestABackupIsComparedWithTheRecordedVolumes(t *testing.T) {
	present, missing := fsm.VolumeRecord{Name: "b", Node: "n1"}, fsm.VolumeRecord{Name: "b", Node: "n1", Missing: "gone"}
	for name, tt := range map[string]struct {
		record  fsm.VolumeRecord
		kept    []fsm.KeptVolumes
		read    []string
		problem string
		dropped bool
	}{
		"complete":             {record: present, read: []string{"a", "b"}},
		"on another node":      {record: fsm.VolumeRecord{Name: "b", Node: "n2"}, read: []string{"a"}},
		"not yet reported":     {record: present, read: []string{"a"}, problem: "its Docker engine does not have volume b"},
		"missing":              {record: missing, read: []string{"a"}, problem: "volume b is missing: gone"},
		"replaced":             {record: missing, read: []string{"a", "b"}, problem: "volume b is missing: gone", dropped: true},
		"waiting for its data": {record: missing, kept: []fsm.KeptVolumes{{From: "n1", Names: []string{"b"}}}},
	} {
		data, problem := backup.VolumeData{Node: "n1", Names: tt.read, Digest: "digest"}, ""
		if err := checkExpected(&fsm.Project{Kept: tt.kept}, []fsm.VolumeRecord{tt.record}, &data); err != nil {
			problem = errs.From(err).Message
		}
		if problem != tt.problem || (data.Digest == "") != tt.dropped {
			t.Errorf("%s: problem %q, data %+v", name, problem, data)
		}
	}
}

// A rollback to a deployment without the missing volume must not let a backup replace the last one that has its data.
func TestAMissingVolumeThatIsNotMountedMakesABackupIncomplete(t *testing.T) {
	mounted := fsm.VolumeRecord{Name: "mounted", Node: "n1", Missing: "gone"}
	p := &fsm.Project{Name: "db", Kept: []fsm.KeptVolumes{{From: "n1", Names: []string{"restoring"}}}, Volumes: []fsm.VolumeRecord{
		mounted, {Name: "old", Node: "n1", Missing: "gone"}, {Name: "present", Node: "n1"}, {Name: "restoring", Node: "n1", Missing: "gone"}}}
	got := missingUnused(p, []fsm.VolumeRecord{mounted})
	if len(got) != 1 || !strings.Contains(got[0], "project db on node n1: unused volume old is missing") {
		t.Errorf("the backup lacks %q", got)
	}
}

func TestABackupWithoutABlobIsRefusedUnlessAllowed(t *testing.T) {
	cfg, made := initNode(t, "n1")
	n := start(t, cfg)
	c := dial(t, made.Token, n)
	deploy(t, c, "shop", "text")
	for b := range n.fsm.State().Blobs() {
		if err := n.blobs.store.Remove(b.Digest); err != nil {
			t.Fatal(err)
		}
	}
	public, private, err := backup.NewKey(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	in := api.Backup{Recipients: []string{public}}
	if _, _, err := n.Backup(t.Context(), in); errs.CodeOf(err) != errs.Conflict || !strings.Contains(errs.From(err).Hint, "--allow-incomplete") {
		t.Errorf("without allow_incomplete: %v", err)
	}
	var file bytes.Buffer
	in.AllowIncomplete = true
	if _, lacks, err := c.Backup(t.Context(), in, &file); err != nil || !strings.Contains(lacks, "the blob ") {
		t.Fatalf("with allow_incomplete it lacks %q: %v", lacks, err)
	}
	with, err := backup.With("", private)
	if err != nil {
		t.Fatal(err)
	}
	if m, err := VerifyBackup(&file, with); err != nil || !m.Incomplete() {
		t.Errorf("verify returns %+v: %v", m, err)
	}
}
