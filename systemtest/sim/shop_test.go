package sim

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"

	"kontiki/fsm"
	"kontiki/internal/agent"
)

// shop is the shape of the simulated application: a Compose application, its database alone, or its web service alone.
type shop struct {
	spec    fsm.Spec             // of the project
	single  string               // the first revision.single
	release []fsm.ReleaseCommand // of a single container
	sidecar bool                 // another service mounts the database's volume
	jobs    []fsm.JobSpec
	extras  bool // see revision.extras
}

// The versions of the shop that fail.
const (
	failsToMigrate = "fails-to-migrate"
	failsToStart   = "fails-to-start" // after its migration has succeeded
)

// shopVariable is the variable that the shop uses, except for its database in a Compose application.
const shopVariable = "TOKEN"

func newShop(rng *rand.Rand) shop {
	s := shop{spec: fsm.DefaultSpec(), single: []string{"", "", "", "", "db", "db", "db", "web"}[rng.IntN(8)], sidecar: rng.IntN(2) == 0}
	if rng.IntN(2) == 0 {
		concurrency := []fsm.Concurrency{fsm.ConcurrencyForbid, fsm.ConcurrencyQueue}[rng.IntN(2)]
		s.jobs = []fsm.JobSpec{{Name: "report", Command: []string{"report"}, Schedules: []fsm.JobSchedule{{Cron: "*/30 * * * * *", Concurrency: concurrency}}}}
	}
	if rng.IntN(2) == 0 && s.single != "web" {
		s.spec.Snapshots.Every, s.spec.Failover = 60_000, fsm.FailoverPolicy{MaxLoss: 120_000, Lease: 15_000}
	}
	if rng.IntN(2) == 0 {
		s.spec.RollbackWindow = 30_000
	}
	if rng.IntN(2) == 0 {
		s.release = []fsm.ReleaseCommand{{Command: []string{"migrate"}}}
	}
	s.extras = rng.IntN(3) > 0
	return s
}

// revision is the source of a deployment of the shop.
type revision struct {
	app, db string // versions
	files   string // the name of a second volume, or ""
	single  string // the service that runs as a single container, or "" for a Compose application
	// extras adds what requires feature.ComposeSemantics: a source folder that the web service and the worker share, a service
	// that finishes, and one with 0 replicas.
	extras bool
}

func (r revision) String() string {
	return strings.TrimSpace(fmt.Sprint(r.extras, " ", r.app, " ", r.db, " ", r.files))
}

func parseRevision(label string) (r revision) {
	_, _ = fmt.Sscan(label, &r.extras, &r.app, &r.db, &r.files) // the last one is optional
	return r
}

func volumes(names ...string) (out []fsm.Volume) {
	for _, name := range names {
		if name != "" {
			out = append(out, fsm.Volume{Name: name, Path: "/" + name})
		}
	}
	return out
}

func image(name, version string) *fsm.Image {
	return &fsm.Image{Reference: "registry.example.org/" + name + ":" + version}
}

// container returns the spec and the image of the shop as a single container.
func (s shop) container(r revision) (fsm.Spec, *fsm.Image) {
	spec := s.spec
	if spec.Jobs, spec.Container.Release, spec.Replicas = s.jobs, s.release, 2; r.single == "db" {
		spec.Replicas, spec.Container.Volumes = 1, volumes("data", r.files)
	}
	return spec, image(r.single, r.app)
}

// services returns a database, and a migration, a web service with two replicas and a worker. The migration, the worker and the
// job share the second volume. files is the digest of the mounted files.
func (s shop) services(d *fsm.Deployment, env map[string]fsm.Sealed, token, files string) []fsm.Service {
	r := parseRevision(d.Source.Label)
	service := func(name, volume string, after ...fsm.Dependency) fsm.Service {
		out := fsm.Service{Name: name, DependsOn: after, Spec: fsm.DefaultSpec(), Input: r.db, Image: image(name, r.db)}
		if out.Spec.Container.Volumes = volumes(volume); volume != "data" {
			out.Image, out.Spec.Env, out.Input = image(name, r.app), env, strings.Join([]string{r.app, volume, token}, "/")
		}
		return out
	}
	database := fsm.Dependency{Service: "db", Condition: fsm.ServiceHealthy}
	migrated := fsm.Dependency{Service: "migrate", Condition: fsm.ServiceCompleted}
	migrate, web := service("migrate", r.files, database), service("web", "", migrated)
	migrate.OneShot, web.Spec.Replicas, web.Routes = true, 2, []fsm.Route{{}}
	all := []fsm.Service{service("db", "data"), migrate, web, service("worker", r.files, migrated)}
	if r.extras {
		folder := fsm.Mount{Type: fsm.MountTree, Source: "public", Target: "/public", Shared: fmt.Sprintf("%026s", r.db)} // it changes with the database
		if d.Preview {
			folder.Shared = d.ID
		}
		for i := 2; i < 4; i++ {
			all[i].Spec.Container.Compose = &fsm.Compose{Files: files, ExactFiles: true, Mounts: []fsm.Mount{folder}}
			all[i].Input += "/" + folder.Shared
		}
		seed, spare := service("seed", "", database), service("spare", "")
		seed.Spec.Container.Compose, spare.ZeroReplicas = &fsm.Compose{Worker: true, MayFinish: true}, true
		if all = append(all, seed); !d.Preview { // a preview cannot be scaled
			all = append(all, spare)
		}
	}
	if s.sidecar {
		all = append(all, service("sidecar", "data", database))
	}
	if s.jobs != nil {
		job := service("report", r.files)
		job.OneShot, job.Spec.Jobs = true, s.jobs
		all = append(all, job)
	}
	return all
}

// composeUploads treats every upload as the shop, at the revision in the deployment's label.
type composeUploads struct {
	uploads
	shop shop
}

// Inspect implements agent.Sources.
func (u composeUploads) Inspect(ctx context.Context, _ agent.Blob, d *fsm.Deployment) (agent.Inspection, error) {
	declare := func(ctx context.Context, variables map[string]string, secrets agent.Secrets, put func(context.Context, io.Reader) (fsm.Held, error)) (agent.Declaration, error) {
		var out agent.Declaration
		var files fsm.Held
		r := parseRevision(d.Source.Label)
		env, err := secrets.SealEnv(ctx, variables)
		if err == nil && r.extras {
			files, err = put(ctx, strings.NewReader("files "+r.db))
			out.Held = []fsm.Held{files}
		}
		out.Services = u.shop.services(d, env, variables[shopVariable], files.Digest)
		return out, err
	}
	return agent.Inspection{Declare: declare}, u.d.do(ctx, func() error { return nil })
}
