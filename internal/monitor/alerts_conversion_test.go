package monitor

import (
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestAFailedConversionIsReportedUntilItIsResolved(t *testing.T) {
	for resolution, name := range map[string]string{"deploy": "mariadb", "restore": "mariadb", "wait": "elasticsearch", "retry": "mariadb"} {
		log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker}, fsm.Node{ID: "n2", ClusterAddr: "n2:1", Engine: fsm.EngineDocker})
		log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
		var delay fsm.Time
		deploy := func(image string, fails bool) {
			create := fsm.DeploymentCreate{ID: fsm.NewID(), Project: "shop", Create: true, Spec: fsm.DefaultSpec(), Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "docker.io/library/" + image}}}
			create.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/var/lib/mysql"}}
			cmd := fsm.NewCommand(create, "test")
			cmd.Time += delay
			if err := log.Append(cmd)[0].Err; err != nil {
				t.Fatal(err)
			}
			log.Run(t, create.ID, "n1", func(w *fsm.Deployment, r *fsm.StepReport) {
				if fails && w.Phase == fsm.PhaseCopyingFiles {
					log.Must(t, fsm.SnapshotOrder{Project: "shop", Deployment: w.ID})
					log.Must(t, fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("shop", log.State().Project("shop").LastSnapshot).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
					log.Must(t, fsm.StepProgress{StepKey: r.StepKey, Metadata: map[string]string{fsm.MetadataConversion: log.State().ConversionWarning(w)}})
					*r = fsm.StepReport{StepKey: r.StepKey, Failure: &fsm.Failure{Phase: w.Phase, Node: "n1", Code: errs.Conflict, Message: "it has exited"}}
				}
			})
			for r := range log.State().PendingRepairs("n1") {
				log.Must(t, fsm.RepairReport{ID: r.ID, Node: r.Node, Attempt: r.Attempt})
			}
		}
		var after fsm.Time
		hint := func() (hint string) {
			for _, a := range api.DataAlerts(View{State: log.State(), Now: log.State().LogTime + after}.Alerts(), "shop") {
				if a.Kind == api.AlertDatabaseConverted {
					hint += a.Hint
				}
			}
			return hint
		}
		deploy(name+":10.6", false)
		deploy(name+":11.4", true)
		deploy(name+":11.4", true) // its snapshot has the converted files
		if got := hint(); !strings.HasPrefix(got, name+":11.4 may have converted") || !strings.HasSuffix(got, "kontiki volume restore shop --snapshot 1 --volume data") {
			t.Fatalf("the hint is %q", got)
		}
		switch resolution {
		case "deploy":
			deploy(name+":11.4", false)
			deploy(name+":lts", false)
		case "restore":
			log.Must(t, fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: 1})
			for r := log.State().Project("shop").Restore; r.Active(); r = log.State().Project("shop").Restore {
				if v := log.State().VolumeSnapshot("shop", r.Previous); v != nil && v.Status == fsm.SnapshotPending {
					log.Must(t, fsm.SnapshotReport{Ref: v.Ref(), Root: "sha256:" + strings.Repeat("b", 64)})
				}
				log.Must(t, fsm.RestoreReport{Project: "shop", ID: r.ID, Phase: r.Phase})
			}
			log.Must(t, fsm.DeploymentCancel{ID: log.State().Project("shop").Restore.ID})
			log.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
			log.MoveVolumes(t, "shop", "n2") // replaces the record of the restore
		case "retry":
			delay = 2 * fsm.ConversionWindow
			if deploy(name+":11.4", true); !strings.HasSuffix(hint(), "from before deployment #2") {
				t.Errorf("after a late retry, the hint is %q", hint())
			}
			continue
		case "wait":
			after = fsm.ConversionWindow + 1
		}
		if got := hint(); got != "" {
			t.Errorf("after %q, the hint is %q", resolution, got)
		}
	}
}
