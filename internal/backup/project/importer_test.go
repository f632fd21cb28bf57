package project

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// restore imports the project shop of a backup, and returns the size of its command.
func restore(t *testing.T, o Options, im *Importer, target *fsmtest.Log) (size int, err error) {
	o.Project = "shop"
	a, err := Open(t.Context(), o)
	must(t, err)
	defer a.Stop()
	_, err = a.Seek(0, io.SeekStart)
	must(t, err)
	err = im.Import(t.Context(), o.Project, a, func(b fsm.ProjectImport, _ []fsm.SnapshotsImport, _ []string) error {
		size = len(fsm.NewCommand(b, "test").Encode())
		return target.Try(b)
	})
	return size, err
}

func TestAnImportHasEachVariableOnce(t *testing.T) {
	source, keys, sealer := newCluster(t)
	source.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	large := strings.Repeat("x", 20_000)
	shared, err := sealer.SealSecret(t.Context(), "env/SHARED", large)
	must(t, err)
	var services []fsm.Service
	for i := range 4 {
		s := fsmtest.Service(fmt.Sprint("worker", i), "1")
		own, err := sealer.SealSecret(t.Context(), "env/OWN", s.Name)
		must(t, err)
		s.Spec.Env = map[string]fsm.Sealed{"SHARED": shared, "OWN": own}
		s.Spec.Replicas, s.Spec.Network.Private, s.Spec.Container.Command = 3, true, []string{strings.Repeat("c", 2000)}
		services = append(services, s)
	}
	source.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), services...)

	target, _, sealer := newCluster(t)
	target.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	size, err := restore(t, backUp(t, source, keys, nil), &Importer{State: target.State, Secrets: sealer}, target)
	must(t, err)
	workloads := target.State().ActiveWorkloads(target.State().Project("shop"))
	if size > 50_000 || len(workloads) != 3*len(services) {
		t.Errorf("a command of %d bytes has created %d services", size, len(workloads))
	}
	for _, w := range workloads {
		if env, err := sealer.Env(t.Context(), w.Spec.Env); err != nil || env["SHARED"] != large || env["OWN"] != w.Service || len(w.Spec.Container.Command) != 1 {
			t.Errorf("%s has OWN=%s and %d bytes in SHARED: %v", w.Service, env["OWN"], len(env["SHARED"]), err)
		}
	}
}

func TestADomainConflictIsFoundBeforeTheUpload(t *testing.T) {
	source, keys, _ := newCluster(t)
	spec := fsm.DefaultSpec()
	spec.Domains, spec.Container.Volumes = []string{"shop.example.org"}, []fsm.Volume{{Name: "data", Path: "/data"}}
	source.DeployImage(t, "shop", "n1", spec)
	target, _, sealer := newCluster(t)
	target.Must(t, fsm.ProjectCreate{Name: "other", Domains: spec.Domains})
	im := &Importer{State: target.State, Secrets: sealer, Stage: func(context.Context, io.Reader, []string) (fsm.KeptVolumes, func(), error) {
		return fsm.KeptVolumes{}, nil, errors.New("the upload has begun")
	}}
	if _, err := restore(t, backUp(t, source, keys, map[string]string{"shop": "data"}), im, target); errs.CodeOf(err) != errs.Exists || !strings.Contains(errs.From(err).Hint, "--no-domains") {
		t.Errorf("got %v", err)
	}
}
