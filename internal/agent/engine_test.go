package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/engine"
	"kontiki/internal/secret/credential"
	"kontiki/inventory"
)

// fakeEngine is the part of the fake disk that holds images and containers and simulates their sources. The disk's lock
// guards it.
type fakeEngine struct {
	copies     []engine.FilesCopy               // unused copies of source files
	copied     int                              // number of paths in each of the copies; if 0, saving fails
	images     map[string]bool                  // IDs the engine has
	tags       map[string]string                // project/deployment → ID
	names      map[string]fsm.ImageRef          // references the engine has
	provenance map[string]engine.Provenance     // by ID
	registry   map[string]fsm.ImageRef          // references available in a registry
	peers      map[string]string                // reference or ID → ID, of images other nodes' engines have
	containers map[string]*appContainer         // by project/deployment
	overlapped map[string]bool                  // projects that ran two containers at once
	found      Inspection                       // result of Inspect
	builds     int                              // builds in progress
	most       int                              // peak number of concurrent builds
	output     []string                         // container output
	check      func(c *appContainer) error      // the engine's part of a check
	http       bool                             // CheckContainer defers to the prober
	shown      map[string]credential.Credential // reference or URL → credential sent
	told       []string                         // progress messages to emit
	context    string                           // build context that was read
	secrets    map[string]string                // of the last build
	lastBuild  engine.Build
	stops      []string                   // project/deployment grace, in order
	doubles    []inventory.ContainerState // additional, duplicate containers
	remains    []inventory.Zombie         // orphans other than containers and servers
	busy       map[string]time.Time       // deployment → when its in-flight requests end
	tasks      []string                   // tasks that were started, in order
	volumes    []engine.Volume
	written    []string        // names of the volumes that have content
	deaf       map[string]bool // deployments that have no port
	declares   []string        // paths that every image declares as VOLUME
	platforms  []string        // platforms available in the registry
	lost       []string        // deployments whose container was removed with unadopted data
}

type appContainer struct {
	inventory.ContainerState
	env     map[string]string
	grace   time.Duration
	answers string // error that the application responds with
}

func newFakeEngine() fakeEngine {
	return fakeEngine{images: map[string]bool{}, tags: map[string]string{}, names: map[string]fsm.ImageRef{}, registry: map[string]fsm.ImageRef{}, peers: map[string]string{},
		containers: map[string]*appContainer{}, overlapped: map[string]bool{}, found: Inspection{Kind: fsm.ArtifactStatic}, shown: map[string]credential.Credential{},
		provenance: map[string]engine.Provenance{}}
}

func (e *fakeEngine) has() (all []string) {
	for _, key := range slices.Sorted(maps.Keys(e.containers)) {
		state := "container "
		if !e.containers[key].Running {
			state = "ended container "
		}
		all = append(all, state+key)
	}
	for id := range e.images {
		all = append(all, "image "+id)
	}
	return all
}

// plain returns a simple mask function that replaces the values with ***.
func plain(values []string) func(string) string {
	return func(text string) string {
		for _, v := range values {
			text = strings.ReplaceAll(text, v, "***")
		}
		return text
	}
}

func (d *disk) apps() Apps {
	return Apps{Sources: apps{d}, Images: d, Containers: apps{d}, Traffic: apps{d}, Output: d, Secrets: d, Peers: d, Mask: plain, Builds: 1, FindVolumes: d.findVolumes,
		CoveredHostPath: func(context.Context, *fsm.Deployment) (mountPoint string) {
			d.set(func() {
				if len(d.stops) == 0 {
					mountPoint = d.covered
				}
			})
			return mountPoint
		},
		CheckHostPaths: func(*fsm.Deployment) error {
			d.mu.Lock()
			defer d.mu.Unlock()
			return d.hostPaths
		}}
}

func (d *disk) tell(progress engine.ProgressFunc) {
	d.mu.Lock()
	told := d.told
	d.mu.Unlock()
	for i, line := range told {
		progress(line, 10*i)
	}
}

// Clone implements Sources.
func (a apps) Clone(ctx context.Context, _ *fsm.Deployment, g fsm.Git, c credential.Credential, progress engine.ProgressFunc) (t Tree, err error) {
	d := a.d
	d.tell(progress)
	err = d.call(ctx, "Sources.Clone", func() {
		d.shown[g.URL] = c
		t = Tree{Archive: io.NopCloser(strings.NewReader("tree of " + g.URL)), Format: "tar", Commit: strings.Repeat("c0", 20)}
	})
	return t, err
}

// Inspect implements Sources.
func (a apps) Inspect(ctx context.Context, _ Blob, _ *fsm.Deployment) (f Inspection, err error) {
	err = a.d.call(ctx, "Sources.Inspect", func() { f = a.d.found })
	return f, err
}

// Context implements Sources.
func (a apps) Context(ctx context.Context, archive Blob, _ *fsm.Deployment, w io.Writer) error {
	if err := a.d.call(ctx, "Sources.Context", func() {}); err != nil {
		return err
	}
	if _, err := archive.Seek(0, io.SeekStart); err != nil {
		return err
	}
	_, err := io.Copy(w, archive)
	return err
}

// Pull implements Images.
func (d *disk) Pull(ctx context.Context, src fsm.Image, c credential.Credential, progress engine.ProgressFunc) (ref fsm.ImageRef, err error) {
	d.tell(progress)
	failed := d.call(ctx, "Images.Pull", func() {
		var ok bool
		if ref, ok = d.names[src.Reference]; ok && src.Pull != fsm.PullAlways {
			return
		}
		d.shown[src.Reference] = c
		if ref, ok = d.registry[src.Reference]; !ok || src.Pull == fsm.PullNever {
			err = errs.New(errs.ImageMissing, "%s is unknown to its registry", src.Reference).WithHint("name an image that is there")
			return
		}
		d.images[ref.ID], d.names[src.Reference] = true, ref
	})
	return ref, errors.Join(failed, err)
}

// CheckRegistry implements Images.
func (d *disk) CheckRegistry(ctx context.Context, reference string, c credential.Credential) (platforms []string, err error) {
	failed := d.call(ctx, "Images.CheckRegistry", func() {
		platforms = d.platforms
		d.shown[reference] = c
		if _, ok := d.registry[reference]; !ok {
			err = errs.New(errs.ImageMissing, "%s is unknown to its registry", reference)
		}
	})
	return platforms, errors.Join(failed, err)
}

// Build implements Images. The image ID is derived from the source.
func (d *disk) Build(ctx context.Context, b engine.Build, progress engine.ProgressFunc) (ref fsm.ImageRef, err error) {
	d.set(func() { d.builds++; d.most = max(d.most, d.builds) })
	defer d.set(func() { d.builds-- })
	var text strings.Builder
	if err := b.Context(&text); err != nil {
		return ref, err
	}
	d.tell(progress)
	err = d.call(ctx, "Images.Build", func() {
		d.context = text.String()
		d.shown["build"] = b.Credential
		d.secrets, d.lastBuild = b.Secrets, b
		ref = fsm.ImageRef{ID: digestOf([]byte("built " + b.Source + b.Spec.Target)), Bytes: 100}
		d.images[ref.ID] = true
	})
	return ref, err
}

// Has implements Images.
func (d *disk) Has(ctx context.Context, img fsm.ImageRef) (there bool, err error) {
	err = d.call(ctx, "Images.Has", func() { there = d.images[img.ID] })
	return there, err
}

// Provenance implements Images.
func (d *disk) Provenance(ctx context.Context, img fsm.ImageRef) (p engine.Provenance, err error) {
	err = d.call(ctx, "Images.Provenance", func() { p = d.provenance[img.ID] })
	return p, err
}

// Volumes implements Images.
func (d *disk) Volumes(ctx context.Context, img fsm.ImageRef) (paths []string, err error) {
	failed := d.call(ctx, "Images.Volumes", func() {
		if paths = d.declares; !d.images[img.ID] {
			err = errs.New(errs.ImageMissing, "the engine has no image %s", img.ID)
		}
	})
	return paths, errors.Join(failed, err)
}

// Save implements Images.
func (d *disk) Save(ctx context.Context, img fsm.ImageRef, w io.Writer) error {
	if err := d.call(ctx, "Images.Save", func() {}); err != nil {
		return err
	}
	_, err := io.WriteString(w, "saved "+img.ID)
	return err
}

// Tag implements Images.
func (d *disk) Tag(ctx context.Context, project, deployment string, img fsm.ImageRef) error {
	return d.call(ctx, "Images.Tag", func() { d.tags[project+"/"+deployment] = img.ID })
}

// Load implements Images.
func (d *disk) Load(ctx context.Context, r io.Reader, img fsm.ImageRef) error {
	b, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	failed := d.call(ctx, "Images.Load", func() {
		if string(b) != "saved "+img.ID {
			err = errs.New(errs.Digest, "%s is not in the archive %q", img.ID, b)
			return
		}
		d.images[img.ID] = true
	})
	return errors.Join(failed, err)
}

// apps wraps the disk to implement methods whose names clash with those of other interfaces.
type apps struct{ d *disk }

// UnusedFilesCopies implements Containers.
func (a apps) UnusedFilesCopies(context.Context, string) (copies []engine.FilesCopy, err error) {
	a.d.set(func() { copies = a.d.copies })
	return copies, nil
}

// SaveFolder implements Containers.
func (a apps) SaveFolder(_ context.Context, _ engine.FilesCopy, n int, to fsm.SavedFolder) (saved, exists bool, err error) {
	a.d.set(func() {
		if exists = n < a.d.copied && a.d.copies != nil; a.d.copied == 0 {
			err = errs.New(errs.DiskFull, "not enough disk space")
		}
	})
	return exists, exists, errors.Join(err, fsm.CheckVolumeName(to.Volume))
}

// RemoveFilesCopy implements Containers.
func (a apps) RemoveFilesCopy(context.Context, engine.FilesCopy) error {
	a.d.set(func() { a.d.copies = nil }) // no test has more than one
	return nil
}

// EnsureContainer implements Containers.
func (a apps) EnsureContainer(ctx context.Context, dep *fsm.Deployment, env map[string]string) (inst fsm.Instance, err error) {
	d := a.d
	failed := d.call(ctx, "Containers.EnsureContainer", func() {
		if !d.images[dep.Artifact.Image.ID] {
			err = errs.New(errs.ImageMissing, "the engine has no image %s", dep.Artifact.Image.ID)
			return
		}
		key := dep.Project + "/" + dep.ID
		c := d.containers[key]
		if c == nil {
			c = &appContainer{grace: dep.Spec.Container.StopGrace.Std()}
			d.containers[key] = c
		}
		for other, o := range d.containers {
			if o.Project == dep.Project && other != key && o.Running {
				d.overlapped[dep.Project] = true
			}
		}
		c.ContainerState = inventory.ContainerState{Project: dep.Project, Deployment: dep.ID, Running: true, Image: dep.Artifact.Image.ID,
			Container: "c-" + dep.ID, Name: dep.ID, State: "running", Config: "as ordered", Started: time.Now()}
		c.env = env
		for _, v := range dep.Spec.Container.Volumes {
			if !slices.ContainsFunc(d.volumes, func(o engine.Volume) bool { return o.Project == dep.Project && o.Name == v.Name }) {
				d.volumes = append(d.volumes, engine.Volume{Project: dep.Project, Deployment: dep.ID, Index: dep.CreateIndex, Name: v.Name})
			}
		}
		if inst.Container = "c-" + dep.ID; !d.deaf[dep.ID] {
			inst.Endpoint = "127.0.0.1:4711"
		}
	})
	return inst, errors.Join(failed, err)
}

// StartTask implements Containers. The task runs until the test calls finishTask.
func (a apps) StartTask(ctx context.Context, dep *fsm.Deployment, n int, _ map[string]string) error {
	return a.d.call(ctx, "Containers.StartTask", func() {
		key, name := dep.Project+"/"+dep.ID, fmt.Sprintf("#%d %s %d", dep.Number, dep.Service, n)
		if c := a.d.containers[key]; c == nil || c.Name != name {
			a.d.containers[key] = &appContainer{Project: dep.Project, Deployment: dep.ID, Name: name, Running: true}
			a.d.tasks = append(a.d.tasks, name)
		}
	})
}

// WaitTask implements Containers.
func (a apps) WaitTask(ctx context.Context, project, deployment string, output func(string)) (err error) {
	var line string
	for running := true; running; {
		failed := a.d.call(ctx, "Containers.WaitTask", func() {
			c := a.d.containers[project+"/"+deployment]
			switch running = c != nil && c.Running; {
			case c == nil:
				err = errs.New(errs.NotFound, "no task")
			case !running && c.answers != "":
				line = c.answers
				err = endedError{errs.New(errs.Unhealthy, "container exited with code 1")}
			}
		})
		if failed == nil && running {
			failed = backoff.For(ctx, time.Second)
		}
		if failed != nil {
			return failed
		}
	}
	output(line)
	return err
}

// AdoptImageVolumes implements Containers.
func (a apps) AdoptImageVolumes(ctx context.Context, dep *fsm.Deployment) error {
	return a.d.call(ctx, "Containers.AdoptImageVolumes", func() {
		for _, v := range dep.Spec.Container.ImageData() {
			if a.d.containers[dep.Project+"/"+dep.ID] != nil && !slices.ContainsFunc(a.d.volumes, func(o engine.Volume) bool { return o.Project == dep.Project && o.Name == v.Name }) {
				a.d.volumes = append(a.d.volumes, engine.Volume{Project: dep.Project, Deployment: dep.ID, Index: dep.CreateIndex, Name: v.Name})
			}
		}
	})
}

// CheckContainer implements Containers.
func (a apps) CheckContainer(ctx context.Context, dep *fsm.Deployment) (http bool, err error) {
	d := a.d
	failed := d.call(ctx, "Containers.CheckContainer", func() {
		http = d.http
		c := d.containers[dep.Project+"/"+dep.ID]
		switch {
		case c == nil || !c.Running:
			err = endedError{errs.New(errs.Unhealthy, "the container does not run")}
		case d.check != nil:
			if err = d.check(c); !c.Running {
				err = endedError{err}
			}
		}
	})
	return http, errors.Join(failed, err)
}

type endedError struct{ error }

func (endedError) Ended() bool { return true }

func (e endedError) Unwrap() error { return e.error }

// Busy implements Traffic.
func (a apps) Busy(deployment string) bool {
	a.d.mu.Lock()
	defer a.d.mu.Unlock()
	return time.Now().Before(a.d.busy[deployment])
}

// StopContainer implements Containers.
func (a apps) StopContainer(ctx context.Context, project, deployment string, grace time.Duration) error {
	return a.d.call(ctx, "Containers.StopContainer", func() {
		key := project + "/" + deployment
		if c := a.d.containers[key]; c != nil {
			if grace == engine.OwnGrace {
				grace = c.grace
			}
			a.d.stops = append(a.d.stops, fmt.Sprint(key, " ", grace))
			if kept := func(v engine.Volume) bool { return v.Project == project && strings.HasPrefix(v.Name, "image.") }; len(a.d.declares) > 0 && !slices.ContainsFunc(a.d.volumes, kept) {
				a.d.lost = append(a.d.lost, key)
			}
		}
		delete(a.d.containers, key)
	})
}

// HaltContainer implements Containers.
func (a apps) HaltContainer(ctx context.Context, project, deployment string, _ time.Duration) error {
	return a.d.call(ctx, "Containers.HaltContainer", func() {
		if c := a.d.containers[project+"/"+deployment]; c != nil {
			c.Running, c.State = false, "exited"
		}
	})
}

// RemoveImages implements Containers.
func (a apps) RemoveImages(ctx context.Context, dep *fsm.Deployment, keep func([]string) bool) error {
	return a.d.call(ctx, "Containers.RemoveImages", func() {
		if dep.ID == "" { // remove all unused images: the fake does not track their owners
			maps.DeleteFunc(a.d.images, func(id string, _ bool) bool { return !keep([]string{id}) })
			a.d.remains = slices.DeleteFunc(a.d.remains, func(x inventory.Zombie) bool { return x.Kind == inventory.ZombieImage && !keep([]string{x.ID}) })
		}
		if id, ok := a.d.tags[dep.Project+"/"+dep.ID]; ok && !keep([]string{id}) {
			delete(a.d.images, id)
		}
		delete(a.d.tags, dep.Project+"/"+dep.ID)
		if dep.Artifact != nil && dep.Artifact.Image != nil && !keep([]string{dep.Artifact.Image.ID}) {
			delete(a.d.images, dep.Artifact.Image.ID)
		}
	})
}

// RemoveVolumes implements Containers.
func (a apps) RemoveVolumes(ctx context.Context, project string, keep func(engine.Volume) bool) error {
	return a.d.call(ctx, "Containers.RemoveVolumes", func() {
		a.d.volumes = slices.DeleteFunc(a.d.volumes, func(v engine.Volume) bool { return v.Project == project && !keep(v) })
	})
}

// Containers implements Containers.
func (a apps) Containers(ctx context.Context, projects ...string) (all []inventory.ContainerState, err error) {
	err = a.d.call(ctx, "Containers.Containers", func() {
		for _, key := range slices.Sorted(maps.Keys(a.d.containers)) {
			if c := a.d.containers[key].ContainerState; len(projects) == 0 || slices.Contains(projects, c.Project) {
				all = append(all, c)
			}
		}
		all = append(all, a.d.doubles...)
	})
	return all, err
}

// ExpectedContainer implements Containers.
func (a apps) ExpectedContainer(ctx context.Context, dep *fsm.Deployment) (o inventory.ContainerOrder, err error) {
	err = a.d.call(ctx, "Containers.ContainerOrder", func() {
		o = inventory.ContainerOrder{Name: dep.ID, Config: "as ordered", Image: dep.Artifact.Image.ID, Listens: !a.d.deaf[dep.ID]}
	})
	return o, err
}

// ListOwned implements Containers.
func (a apps) ListOwned(ctx context.Context) (all []inventory.Zombie, err error) {
	err = a.d.call(ctx, "Containers.ListOwned", func() {
		for _, c := range a.d.containers {
			all = append(all, inventory.Zombie{Kind: inventory.ZombieContainer, ID: c.Container, Project: c.Project, Deployment: c.Deployment})
		}
		for p := range a.d.servers {
			all = append(all, inventory.Zombie{Kind: inventory.ZombieServer, ID: "server-" + p, Project: p})
		}
		all = append(all, a.d.remains...)
	})
	return all, err
}

// RemoveZombie implements Containers.
func (a apps) RemoveZombie(ctx context.Context, s inventory.Zombie, _ time.Duration) error {
	return a.d.call(ctx, "Containers.RemoveZombie", func() {
		is := func(c inventory.ContainerState) bool { return c.Container == s.ID }
		a.d.doubles = slices.DeleteFunc(a.d.doubles, is)
		a.d.remains = slices.DeleteFunc(a.d.remains, func(x inventory.Zombie) bool { return objectOf(x) == objectOf(s) && x.Project == s.Project })
		maps.DeleteFunc(a.d.containers, func(_ string, c *appContainer) bool { return is(c.ContainerState) })
		maps.DeleteFunc(a.d.servers, func(p string, _ bool) bool { return "server-"+p == s.ID })
	})
}

// Tail implements Output.
func (d *disk) Tail(ctx context.Context, _, _ string, _ int) (lines []string, err error) {
	err = d.call(ctx, "Output.Tail", func() { lines = d.output })
	return lines, err
}

// Env implements Secrets. The fake stores sealed values as plain text.
func (d *disk) Env(ctx context.Context, sealed map[string]fsm.Sealed) (map[string]string, error) {
	env := map[string]string{}
	for k, v := range sealed {
		env[k] = string(v.Box)
	}
	return env, d.call(ctx, "Secrets.Env", func() {})
}

// SealEnv implements Secrets.
func (d *disk) SealEnv(ctx context.Context, env map[string]string) (map[string]fsm.Sealed, error) {
	return sealed(env), d.call(ctx, "Secrets.Seal", func() {})
}

func sealed(env map[string]string) map[string]fsm.Sealed {
	out := map[string]fsm.Sealed{}
	for k, v := range env {
		out[k] = fsm.Sealed{Key: "k1", Box: []byte(v)}
	}
	return out
}

// Credential implements Secrets.
func (d *disk) Credential(ctx context.Context, name string) (credential.Credential, error) {
	return credential.Credential{Server: "example.org", Username: "bot", Secret: "hunter2-" + name}, d.call(ctx, "Secrets.Credential", func() {})
}

// FetchImage implements Peers.
func (d *disk) FetchImage(ctx context.Context, reference string) (img engine.Image, archive io.ReadCloser, err error) {
	failed := d.call(ctx, "Peers.FetchImage", func() {
		if img.ID = d.peers[reference]; img.ID == "" {
			err = errs.New(errs.ImageMissing, "no node's engine has %s", reference)
			return
		}
		img.Provenance = d.provenance[img.ID]
		archive = io.NopCloser(strings.NewReader("saved " + img.ID))
	})
	return img, archive, errors.Join(failed, err)
}
