package node

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/backup"
	"kontiki/internal/backup/create"
	"kontiki/internal/blob"
	"kontiki/internal/engine"
	"kontiki/internal/member"
	"kontiki/internal/secret"
	"kontiki/internal/volume"
	"kontiki/internal/volume/transfer"
	"kontiki/pki"
)

// randomCluster is a state with random projects and every kind of object, and the files of its node n1.
type randomCluster struct {
	*fsmtest.Log
	rand        *rand.Rand
	keyID       string
	key         []byte
	store       *blob.Store
	blob        blob.Ref
	blobContent []byte
	engine      packedVolumes
}

// packedVolumes is an engine that has only volumes, by project.
type packedVolumes struct {
	engine.Engine
	names    map[string][]string
	archives map[string][]byte
}

func (e packedVolumes) ReadVolumes(_ context.Context, project string, w io.Writer, _ func()) ([]string, error) {
	_, err := w.Write(e.archives[project])
	return e.names[project], err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newRandomCluster(t *testing.T, r *rand.Rand, level fsm.Level) *randomCluster {
	t.Helper()
	c := &randomCluster{rand: r, engine: packedVolumes{names: map[string][]string{}, archives: map[string][]byte{}}}
	ring, keyID, err := secret.Create(filepath.Join(t.TempDir(), "keys"))
	must(t, err)
	c.keyID, c.blobContent = keyID, []byte(c.word())
	c.key, err = ring.Key(keyID)
	must(t, err)
	c.store, err = blob.Open(t.TempDir())
	must(t, err)
	c.blob, err = c.store.Put(t.Context(), bytes.NewReader(c.blobContent), 0)
	must(t, err)

	var nodes []fsm.Node
	for i := 1; i <= 4; i++ {
		nodes = append(nodes, fsm.Node{ID: fmt.Sprint("n", i), ClusterAddr: fmt.Sprint("127.0.0.1:", i), Engine: fsm.EngineDocker})
	}
	c.Log = fsmtest.New(t, fsm.DefaultSettings(), nodes...)
	c.Must(t, fsm.ClusterLevel{Level: level},
		fsm.CredentialSet{Name: "hub", Type: fsm.CredentialRegistry, Server: "registry.example.org", Username: c.word(), Secret: c.sealed()},
		fsm.CredentialSet{Name: "key", Type: fsm.CredentialSSH, Server: "git.example.org", KnownHosts: "git.example.org ssh-ed25519 AAAA", Secret: c.sealed()})
	if level >= fsm.Level8 {
		sso := fsm.SSOProvider{Issuer: "https://id.example.org", ClientID: c.word(), RedirectURL: "https://example.org" + fsm.SSOCallbackPath, GroupsClaim: "groups", SessionLifetime: 3_600_000}
		c.Must(t, fsm.SSOSet{Provider: &sso, Secret: new(c.sealed()), Groups: []fsm.SSOGroup{{Name: "ops", Grants: []fsm.Grant{{Role: fsm.Admin}}}}},
			fsm.SessionSSO{Name: "sso-user", Identity: fsm.SSOIdentity{Issuer: sso.Issuer, Subject: c.word(), Groups: []string{"ops"}}, Token: fsm.Token{ID: fsm.NewID(), Hash: hashSecret("sso session")}})
	}
	for i := range 6 + r.IntN(6) {
		name := fmt.Sprint(c.word(), i)
		spec := c.spec(name, i%2 == 0)
		if c.State().Level() >= fsm.Level8 {
			spec = c.withCompose(t, name, spec, i%2 == 0)
		}
		if i >= 2 {
			spec = c.thinned(spec)
		}
		c.deploy(t, name, spec)
		if spec.Network.Private {
			c.Must(t, fsm.NetworkJoin{Node: "n1", Identity: fsm.NetworkIdentity{PublicKey: strings.Repeat("A", 43) + "=", Bridge: c.word(), MTU: 1500}},
				fsm.NetworkAttach{Node: "n1", Deployment: c.State().Project(name).Active})
		}
		if i == 0 && c.State().Level() >= fsm.Level8 {
			c.Must(t, fsm.SnapshotKey{Project: name, Key: c.sealed()}, fsm.SnapshotCreate{Project: name})
			c.Must(t, fsm.SnapshotReport{Ref: c.State().VolumeSnapshot(name, 1).Ref(), Root: c.blob.Digest})
		}
		c.Must(t, fsm.ProjectEnv{Project: name, Set: map[string]fsm.Sealed{"LATER": c.sealed()}})
	}
	if c.State().Level() >= fsm.Level8 {
		id, spec := fsm.NewID(), fsm.DefaultSpec()
		spec.Domains = []string{"tls.example.org"}
		c.Must(t, fsm.DeploymentCreate{ID: id, Project: "passthrough", Create: true, Spec: spec, Nodes: []string{"n1"},
			Source: fsm.Source{Type: fsm.SourceUpload, Digest: c.blob.Digest, Size: c.blob.Size, Format: "tar"}},
			fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
		service := fsmtest.PassthroughService(spec.Domains[0])
		service.Spec.Container.DefaultLimits = fsm.Resources{Memory: 64 << 20, MilliCPU: 500, Pids: 100}
		c.FinishServices(t, id, service)

		spec = c.spec("dumped", false)
		spec.Snapshots.Off, spec.Network.Shared, spec.RollbackOnErrors = true, true, true
		spec.Snapshots.Hook = &fsm.SnapshotHook{Command: []string{c.word()}, Volume: spec.Container.Volumes[0].Name, Timeout: 60_000}
		c.deploy(t, "dumped", spec)
		c.Must(t, fsm.TrashAdd{Project: "dumped", Name: c.word(), Node: "n1", Reason: c.word()},
			fsm.DatabaseGroupCreate{Project: "dumped", Service: "db", Volume: spec.Container.Volumes[0].Name, Node: "n1", Secret: c.sealed()})

		spec = fsm.DefaultSpec()
		spec.Container.Postgres, spec.Container.Volumes = fsm.PostgresArchived, []fsm.Volume{{Name: c.word(), Path: "/var/lib/postgresql/data"}}
		c.deploy(t, "archived", spec)

		spec = c.spec("detected", false)
		spec.Build = fsm.Build{Auto: true, Image: "python:3", RuntimeImage: "python:3-slim", Packages: []string{c.word()}, Command: c.word(), Start: c.word()}
		spec.Compose, spec.Watch = fsm.ComposeOptions{}, []string{c.word()}
		spec.Snapshots.Every, spec.Failover = 60_000, fsm.FailoverPolicy{MaxLoss: 300_000, Lease: 30_000}
		c.deploy(t, "detected", spec)
		c.Must(t, fsm.CredentialSet{Name: "forge", Type: fsm.CredentialGit, Server: "git.example.org", Username: c.word(), Secret: c.sealed()},
			fsm.ProjectHook{Project: "detected", Hook: &fsm.Hook{Secret: c.sealed(), Git: fsm.Git{URL: "https://git.example.org/team/app.git"}, StatusCredential: "forge"}},
			fsm.PreviewsEnable{Project: "detected"}, fsm.PreviewsEnv{Project: "detected", Set: map[string]fsm.Sealed{"KEY": c.sealed()}},
			fsm.PullRequestUpdate{ID: fsm.NewID(), Project: "detected", Info: fsm.PullRequestInfo{Provider: fsm.Gitea, Number: 7, Commit: strings.Repeat("a", 40), UpdatedAt: 1}})
		c.Must(t, fsm.LeaseRenew{Node: "n1", Projects: c.State().WantedLeases("n1")})

		c.Must(t, fsm.UserPut{Name: "ann", New: true, Grants: []fsm.Grant{{Role: fsm.Viewer}}, Invite: hashSecret("ann"), InviteUntil: fsm.Now() + 3_600_000},
			fsm.UserPassword{Name: "ann", Invite: hashSecret("ann"), Password: "hash"},
			fsm.TOTPEnable{Name: "ann", Password: "hash", Secret: c.sealed(), Step: 1, RecoveryCodes: [][]byte{hashSecret(c.word())}}, fsm.TOTPAttempt{Name: "ann"})
	}
	settings, backupID, later := c.State().Settings(), fsm.NewID(), fsm.Now()+3_600_000
	settings.BackupTo, settings.BackupRecipients = "/"+c.word(), []string{"age1" + c.word()}
	c.Must(t, fsm.SettingsPut{From: c.State().Cluster().ModifyIndex, Settings: settings},
		fsm.BackupOrder{ID: backupID, At: 1, Node: "n1", Attempt: 1}, fsm.BackupReport{ID: backupID, Attempt: 1, At: 2, Size: 1, Digest: c.blob.Digest},
		fsm.BlobHeld{Digest: c.blob.Digest, Size: c.blob.Size, Node: "n1"},
		fsm.TokenCreate{Token: fsm.Token{ID: fsm.NewID(), Name: c.word(), Role: "admin", Hash: hashSecret(c.word())}},
		fsm.JoinTokenCreate{ID: member.JoinTokenID(c.word()), ExpiresAt: later},
		fsm.UserPut{Name: c.word(), New: true, Grants: []fsm.Grant{{Role: fsm.Viewer}}, Invite: hashSecret(c.word()), InviteUntil: later},
		fsm.CertificateSet{Name: "example.org", Issued: fsm.Issued{Chain: []byte(c.word()), Key: c.sealed(), Hosts: []string{"example.org"}, Issuer: "CA", NotBefore: 1, NotAfter: later}},
		fsm.ChannelSet{Name: "ops", Type: fsm.ChannelChat, Secrets: map[string]fsm.Sealed{"url": c.sealed()}, Host: "chat.example.org", Events: []string{fsm.EventsAlerts}},
		fsm.AlertsNote{Alerts: []fsm.AlertNote{{ID: fsm.NewID(), Severity: fsm.SeverityWarning, Kind: "disk_low", Object: "n1", Message: c.word(), Hint: c.word()}}},
		fsm.AlertSilence{Alert: "disk_low", Object: "n2", Until: later, Reason: c.word()},
		fsm.MirrorReport{Applied: 1},
		fsm.RepairOrder{Repair: fsm.RepairPlace, Node: "n2", Project: c.anyDeployment().Project, Deployment: c.anyDeployment().ID, Reason: c.word()},
		fsm.ProjectCreate{Name: "deleted"}, fsm.ProjectDelete{Name: "deleted"},
		fsm.NodeStatus{ID: "n3", State: fsm.NodeLost, Reason: "no contact"},
		fsm.NodeStatus{ID: "n4", State: fsm.NodeLost, Reason: "no contact"}, fsm.NodeRemove{ID: "n4"})
	return c
}

func (c *randomCluster) anyDeployment() *fsm.Deployment {
	return slices.Collect(c.State().Deployments(""))[0]
}

func (c *randomCluster) word() string {
	b := make([]byte, 6+c.rand.IntN(6))
	for i := range b {
		b[i] = byte('a' + c.rand.IntN(26))
	}
	return string(b)
}

func (c *randomCluster) sealed() fsm.Sealed { return fsm.Sealed{Key: c.keyID, Box: []byte(c.word())} }

// spec sets every field, except that a health check has either a command or a path.
func (c *randomCluster) spec(project string, command bool) fsm.Spec {
	number := func() int64 { return 10 + c.rand.Int64N(990) }
	millis := func() fsm.Millis { return fsm.Millis(number()) }
	s := fsm.Spec{Replicas: 1, RollbackWindow: millis(), Domains: []string{project + ".example.org"}, Env: map[string]fsm.Sealed{"KEY": c.sealed()},
		Health: fsm.Health{Type: fsm.HealthHTTP, Path: "/" + c.word(), Host: "example.org", Interval: millis(), Timeout: millis(), Retries: int(number()), StartPeriod: millis()},
		Container: fsm.Container{Port: int(number()), Command: []string{c.word()}, StopGrace: millis(), Overlap: true, Drain: millis(), ResponseTimeout: millis(),
			Resources: fsm.Resources{Memory: number() << 20, MilliCPU: number(), Pids: number()}, ImageVolumes: fsm.ImageVolumesKeep,
			Volumes: []fsm.Volume{{Name: c.word(), Path: "/" + c.word()}, {Name: c.word(), Path: "/" + c.word(), ReadOnly: true}},
			Runtime: fsm.Runtime{Entrypoint: []string{c.word()}, User: c.word(), Init: true, ReadOnly: true, CapAdd: []string{"FSETID"}, Tmpfs: []string{"/tmp"}, ShmSize: number() << 20,
				Ulimits: map[string]fsm.Ulimit{"nofile": {Soft: number(), Hard: 1000}}}},
		Build:   fsm.Build{Dockerfile: c.word(), Target: c.word(), Args: map[string]string{"ARG": c.word()}, NoCache: true, Credential: "hub", Output: c.word(), SSH: "key", Context: c.word()},
		Compose: fsm.ComposeOptions{Files: []string{c.word()}, Profiles: []string{c.word()}, Route: c.word(), Pull: fsm.PullAlways},
		Edge: fsm.Edge{HTTPS: fsm.HTTPSOnly, HSTS: millis(), SPA: true, NotFound: "/" + c.word(), Protocol: fsm.ProtocolH2C, DomainCheck: "/" + c.word(),
			Redirects: []fsm.Redirect{{From: "/" + c.word(), To: "/" + c.word(), Status: 302}},
			Headers:   []fsm.HeaderRule{{Path: "/*", Set: map[string]string{"X-Test": c.word()}}},
			Access:    fsm.Access{Users: map[string]string{c.word(): "$2a$10$" + strings.Repeat("a", 53)}, Networks: []string{"10.0.0.0/8"}},
			Limits:    fsm.EdgeLimits{Body: number(), Time: millis()}}}
	if command {
		s.Health.Type, s.Health.Path, s.Health.Command = fsm.HealthCommand, "", []string{c.word()}
	}
	return s
}

// withCompose adds a release command and the settings of a compose service, and grants the host rights that they require.
// A one-shot service has no port, and only a service on its own network has a hostname.
func (c *randomCluster) withCompose(t *testing.T, project string, s fsm.Spec, oneShot bool) fsm.Spec {
	t.Helper()
	s.Snapshots = fsm.SnapshotPolicy{Every: 3_600_000, MaxPause: 5000, KeepHourly: 6, KeepDaily: 3, KeepWeekly: 2}
	s.Container.Release = []fsm.ReleaseCommand{{Command: []string{c.word()}, User: c.word(), WorkingDir: "/" + c.word(), Env: map[string]string{"STEP": "KEY"}}}
	s.Jobs = []fsm.JobSpec{{Name: c.word(), Command: []string{c.word()}, NoManual: true, Timeout: 60_000, Retries: 1,
		Schedules: []fsm.JobSchedule{{Cron: "0 3 1 1 *", Timezone: "Europe/Berlin", Concurrency: fsm.ConcurrencyQueue, MissedFires: fsm.MissedFiresSkip}}}}
	compose := &fsm.Compose{NoImageHealthcheck: true, UseHostname: true, UnsetEnv: []string{"DEBUG"}, WorkingDir: "/" + c.word(), ExtraHosts: []string{"legacy:192.0.2.7"}, TTY: true, StdinOpen: true,
		GroupAdd: []string{c.word()}, StopSignal: "SIGQUIT", Labels: map[string]string{c.word(): c.word()}, CapAdd: []string{"NET_ADMIN"}, CapDrop: []string{"MKNOD"},
		NoNewPrivileges: true, Privileged: true, HostPID: true, HostIPC: true, SecurityOpt: []string{"seccomp=unconfined"}, HostNetwork: true,
		Devices: []fsm.Device{{Source: "/dev/a", Target: "/dev/b", Permissions: "r"}}, Files: c.blob.Digest, PreviewTasks: fsm.PreviewTasksSkip,
		MayFinish: true, AwaitExit: true, Expose: []uint16{8000}, ExactFiles: true, FolderModes: map[string]uint32{"/data": 0o777},
		Mounts: []fsm.Mount{{Type: fsm.MountTree, Source: c.word(), Target: "/mnt/tree", ReadOnly: true},
			{Type: fsm.MountTree, Source: c.word(), Target: "/mnt/uploads", MayHoldData: true},
			{Type: fsm.MountTree, Source: c.word(), Target: "/mnt/cache", DiscardWrites: true, Shared: "01ARZ3NDEKTSV4RRFFQ69G5FAV"},
			{Type: fsm.MountVariable, Source: "KEY", Target: "/mnt/key", UID: 1, GID: 2, Mode: 0o400},
			{Type: fsm.MountDriver, Source: "nfs", Target: "/mnt/nfs", Driver: "local", Options: map[string]string{"type": "nfs"}}}}
	r := &s.Container.Runtime
	r.Preset, r.WorkingDir, r.StopSignal, r.TTY, r.StdinOpen, r.Privileged = fsm.PresetRestricted, "/"+c.word(), "SIGINT", true, true, true
	r.GroupAdd, r.ExtraHosts, r.CapDrop, r.SecurityOpt = []string{c.word()}, []string{"old:192.0.2.8"}, []string{"KILL"}, []string{"no-new-privileges"}
	r.NetworkMode, r.PID, r.IPC, r.Labels = "bridge", "host", "private", map[string]string{c.word(): c.word()}
	r.Devices = []fsm.Device{{Source: "/dev/c", Target: "/dev/d", Permissions: "rw"}}
	r.Mounts = []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/" + c.word(), Target: "/mnt/host"},
		{Type: fsm.MountDriver, Source: "share", Target: "/mnt/share", ReadOnly: true, Driver: "local", Options: map[string]string{"type": "nfs"}}}
	if s.Container.Compose = compose; oneShot {
		r.Sysctls = map[string]string{"kernel.shmmax": "1024"}
		s.Container.Port, compose.Worker, compose.Restart = 0, true, fsm.RestartOnFailure
		compose.HostNetwork, compose.Hostname, compose.Sysctls = false, "app", map[string]string{"net.core.somaxconn": "1024"}
		s.Network = fsm.Network{Private: true, Networks: []fsm.NetworkMembership{{Name: c.word(), Aliases: []string{c.word()}, Internal: true}},
			Aliases: []string{c.word()}, Links: []string{c.word()}, DNS: []string{"192.0.2.53"},
			Ports: []fsm.PublishedPort{{Port: 2000 + len(slices.Collect(c.State().Projects(""))), Target: 22, Protocol: fsm.UDP}}}
	}
	c.Must(t, fsm.ProjectCreate{Name: project})
	for _, right := range s.HostRights() {
		c.Must(t, fsm.HostRightGrant{Project: project, Right: right})
	}
	return s
}

// thinned clears random fields, as far as the spec stays valid.
func (c *randomCluster) thinned(s fsm.Spec) fsm.Spec {
	eachField(reflect.ValueOf(&s).Elem(), "", func(_ string, field reflect.Value) {
		if !field.CanSet() || c.rand.IntN(4) > 0 {
			return
		}
		old := reflect.ValueOf(field.Interface())
		if field.SetZero(); s.Validate() != nil {
			field.Set(old)
		}
	})
	return s
}

// deploy activates an image with random VOLUMEs on n1, and puts a random file into each volume.
func (c *randomCluster) deploy(t *testing.T, project string, spec fsm.Spec) {
	t.Helper()
	var declared []string
	for _, path := range []string{"/Data_" + c.word(), "/données", "/" + strings.Repeat(c.word(), 12), "/var/lib/postgresql/data"} {
		if c.rand.IntN(3) > 0 {
			declared = append(declared, path)
		}
	}
	slices.Sort(declared)
	id, image := fsm.NewID(), "sha256:"+member.JoinTokenID(project)
	c.Must(t, fsm.DeploymentCreate{ID: id, Project: project, Create: true, Spec: spec, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "registry.example.org/app:1"}}},
		fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	for d := c.State().Deployment(id); d.Status == fsm.StatusRunning; d = c.State().Deployment(id) {
		r := fsm.StepReport{Deployment: id, Phase: d.Phase, Attempt: 1, Node: "n1"}
		switch d.Phase {
		case fsm.PhasePullingSource:
			r.Resolved = &fsm.Resolved{ImageDigest: image}
			r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactImage, Bytes: 5,
				Image: &fsm.ImageRef{ID: image, Reference: "registry.example.org/app@" + image, Bytes: 5, Declares: &fsm.Declares{Volumes: declared}}}
		case fsm.PhaseUpdatingRoutes:
			r.Instance = &fsm.Instance{Node: "n1", Endpoint: "http://n1:80", Container: "c1"}
		}
		c.Must(t, r)
	}
	d, root := c.State().Deployment(id), t.TempDir()
	if d.Status != fsm.StatusActive {
		t.Fatalf("the deployment is %+v", d)
	}
	for _, v := range d.Spec.Container.Volumes {
		must(t, os.Mkdir(filepath.Join(root, v.Name), 0o700))
		must(t, os.WriteFile(filepath.Join(root, v.Name, c.word()), []byte(c.word()), 0o600))
		c.engine.names[project] = append(c.engine.names[project], v.Name)
	}
	if d.HasVolumes() {
		var archive bytes.Buffer
		must(t, volume.Pack(root, &archive))
		c.engine.archives[project] = archive.Bytes()
	}
}

// content collects a backup with volumes, as node n1 does.
func (c *randomCluster) content(t *testing.T) backup.Content {
	t.Helper()
	ca, err := pki.NewCA(c.State().Cluster().ID)
	must(t, err)
	bundle, err := ca.Issue("n1", []string{"127.0.0.1"})
	must(t, err)
	content, err := create.ContentOf(c.Snapshot().(*fsm.Snapshot), 1, Version, bundle, map[string][]byte{c.keyID: c.key})
	must(t, err)
	held, err := c.store.Hold()
	must(t, err)
	t.Cleanup(func() { must(t, held.Release()) })
	must(t, held.Add(c.blob.Digest))
	content.Blobs = []backup.Blob{{Digest: c.blob.Digest, Size: c.blob.Size}}
	content.Blob = func(b backup.Blob) (io.ReadCloser, error) { return held.Get(b.Digest) }
	volumes := &transfer.Volumes{Node: "n1", Replica: c.FSM, Engine: c.engine, Read: c.engine.ReadVolumes}
	must(t, create.AddVolumes(t.Context(), volumes, c.State(), held, &content, false, func() {}))
	if content.Incomplete() {
		t.Fatalf("the backup lacks %s", create.DescribeMissing(content.Manifest))
	}
	return content
}
