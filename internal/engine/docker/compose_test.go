package docker

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/volume"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/loopback"
	"kontiki/internal/config"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/source/treemount"
)

// respond returns the status and body of a response from a container.
func respond(t *testing.T, url string) string {
	t.Helper()
	res, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(res.StatusCode, " ", string(body))
}

// mountedFiles returns an engine option that provides the archive of a tree with app.conf and html/index.html.
func mountedFiles(t *testing.T) func(*engine.Config) {
	t.Helper()
	tree, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer tree.Close()
	blob, err := os.Create(filepath.Join(t.TempDir(), "blob"))
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(tree.WriteFile("app.conf", []byte("conf"), 0o600), tree.Mkdir("html", 0o700), tree.WriteFile("html/index.html", []byte("index"), 0o600),
		treemount.Pack(blob, tree, []string{"app.conf", "html"}, nil), blob.Close())
	if err != nil {
		t.Fatal(err)
	}
	return func(c *engine.Config) { c.OpenBlob = func(string) (engine.Blob, error) { return os.Open(blob.Name()) } }
}

func TestComposeServiceGetsItsFilesAndDockersDefaults(t *testing.T) {
	t.Parallel()
	checkComposeService(t, open(t, mountedFiles(t)))
}

func TestProjectFileOptionsReachTheContainer(t *testing.T) {
	t.Parallel()
	e, host := open(t), t.TempDir()
	project, err := config.ReadProject([]byte(`
working_dir: /html
stop_signal: sigint
tty: true
group_add: 77
extra_hosts: legacy:192.0.2.7
labels: {team: shop}
sysctls: {kernel.msgmni: 777}
cap_drop: kill
mounts: ["`+host+`:/host", "`+host+`:/view:ro", {type: tmpfs, target: /cache, options: {size: 1m}}]
devices: [/dev/zero:/dev/other:r]
`), config.Reading{File: "kontiki.yaml"})
	if err != nil {
		t.Fatal(err)
	}
	img := dockertest.Image{Ports: []string{"8080/tcp"}, Files: map[string][]byte{"html/index.html": []byte("index")}}
	inst := e.ensureApp(t, e.deploy(t, img, func(s *fsm.Spec) { *s = project.Spec.Over(*s) }), nil)
	for _, c := range [][2]string{
		{"/read?path=index.html", "200 index"}, {"/read?path=/etc/hosts", "192.0.2.7\tlegacy"}, {"/read?path=/proc/sys/kernel/msgmni", "200 777"},
		{"/write?path=/host/new", "200"}, {"/write?path=/view/other", "500"}, {"/stat?path=/view/new", "200"}, {"/stat?path=/dev/other", "200 Dc"},
		{"/read?path=/proc/mounts", "size=1024k"}, {"/read?path=/proc/1/status", "77 \n"},
		// The restricted preset still applies: its capabilities (4eb) without KILL (20), and no new privileges.
		{"/read?path=/proc/1/status", "CapEff:\t00000000000004cb"}, {"/read?path=/proc/1/status", "NoNewPrivs:\t1"},
	} {
		if got := respond(t, inst.Endpoint+c[0]); !strings.Contains(got, c[1]) {
			t.Errorf("%s returned %q, want %q", c[0], got, c[1])
		}
	}
	if _, err := os.Stat(filepath.Join(host, "new")); err != nil {
		t.Error(err)
	}
	if c := e.onlyApp(t); c.Config.StopSignal != "SIGINT" || !c.Config.Tty || c.Config.Labels["team"] != "shop" || c.HostConfig.Memory != appMemory {
		t.Errorf("the container has %+v and %+v", c.Config, c.HostConfig)
	}
}

func TestSystemComposeServiceOnTheNewestEngine(t *testing.T) {
	t.Parallel()
	host := dockertest.StartRelease(t, dockertest.Forky, true).Host
	checkComposeService(t, open(t, mountedFiles(t), func(c *engine.Config) { c.Host = host }))
}

func checkComposeService(t *testing.T, e *Engine) {
	password, host := fsm.PrivateVariable("PASSWORD"), t.TempDir()
	img := dockertest.Image{Ports: []string{"8080/tcp", "9090/tcp"}, Files: map[string][]byte{"html/old.html": nil}}
	d := e.deploy(t, img, func(s *fsm.Spec) {
		s.Env = map[string]fsm.Sealed{password: {}}
		s.Container.Port, s.Container.Command, s.Container.Runtime.ReadOnly = 8080, []string{"serve", "${" + password + "}"}, true
		s.Container.Compose = &fsm.Compose{WorkingDir: "/html", TTY: true, ExtraHosts: []string{"legacy:192.0.2.7"}, CapDrop: []string{"MKNOD"},
			Sysctls: map[string]string{"net.core.somaxconn": "777"}, Files: "digest", Mounts: []fsm.Mount{
				{Type: fsm.MountTree, Source: "html", Target: "/html", DiscardWrites: true},
				{Type: fsm.MountTree, Source: "app.conf", Target: "/etc/app.conf", ReadOnly: true},
				{Type: fsm.MountVariable, Source: password, Target: "/run/secrets/password", ReadOnly: true, Mode: 0o440, UID: 7},
				{Type: fsm.MountTmpfs, Target: "/cache", Options: map[string]string{"size": "1m"}},
				{Type: fsm.MountHost, Source: host, Target: "/host"}}}
	})
	env := map[string]string{password: "hunter2"}
	inst := e.ensureApp(t, d, env)
	for _, c := range [][2]string{
		{"/read?path=index.html", "200 index"}, {"/read?path=old.html", "404"}, {"/read?path=/etc/app.conf", "200 conf"},
		{"/read?path=/run/secrets/password", "200 hunter2"}, {"/stat?path=/run/secrets/password", "200 -r--r-----"},
		{"/write?path=/html/new", "200"}, {"/write?path=/cache/new", "200"}, {"/write?path=/host/new", "200"},
		{"/write?path=/etc/app.conf", "500"}, {"/write?path=" + filesMount + "/new", "500"},
		{"/read?path=/proc/sys/net/core/somaxconn", "200 777"}, {"/read?path=/proc/1/cmdline", "200 /app\x00serve\x00hunter2"},
	} {
		if got := respond(t, inst.Endpoint+c[0]); !strings.HasPrefix(got, c[1]) {
			t.Errorf("%s returned %q, want %q", c[0], got, c[1])
		}
	}
	if _, err := os.Stat(filepath.Join(host, "new")); err != nil {
		t.Error(err)
	}
	// Docker's default is a80425fb, which includes NET_RAW (2000) and MKNOD (8000000).
	if status := respond(t, inst.Endpoint+"/read?path=/proc/1/status"); !strings.Contains(status, "CapEff:\t00000000a00405fb") {
		t.Errorf("unexpected capabilities:\n%s", status)
	}
	c := e.onlyApp(t)
	if h := c.HostConfig; h.Memory != 0 || h.PidsLimit != nil && *h.PidsLimit > 0 || strings.Contains(fmt.Sprint(c.Config.Env), "hunter2") || strings.Contains(fmt.Sprint(c.Config.Env), "PORT") {
		t.Errorf("memory %d, pids %v, environment %v", h.Memory, h.PidsLimit, c.Config.Env)
	}
	if want, err := e.ExpectedContainer(t.Context(), d); err != nil || want.Config != c.Config.Labels[daemon.LabelConfig] {
		t.Errorf("the container does not match its expected state: %v", err)
	}
	eventually(t, "the engine has logged the output", func() bool { return e.output(t, d) != "" })
	if lines, err := e.Tail(t.Context(), d.Project, d.ID, 5); err != nil || !slices.Equal(lines, []string{"serving on 8080"}) {
		t.Errorf("output of a TTY: %q, %v", lines, err)
	}
	if again := e.ensureApp(t, d, env); again != inst {
		t.Errorf("the container was replaced: %+v", again)
	}
	if err := e.StopContainer(t.Context(), d.Project, d.ID, time.Second); err != nil {
		t.Fatal(err)
	}
	e.wantVolumes(t, 0)
}

func (e *Engine) wantVolumes(t *testing.T, want int) {
	t.Helper()
	if got, err := e.API.VolumeList(t.Context(), volume.ListOptions{Filters: daemon.Labelled(e.NodeLabels())}); err != nil || len(got.Volumes) != want {
		t.Errorf("%d volumes exist, want %d: %v", len(got.Volumes), want, err)
	}
}

func TestInterruptedFileCopyLeavesNoVolume(t *testing.T) {
	e := open(t)
	d := e.deploy(t, serving, func(s *fsm.Spec) {
		s.Container.Compose = &fsm.Compose{Mounts: []fsm.Mount{{Type: fsm.MountVariable, Source: "KEY", Target: "/key"}}}
	})
	t.Cleanup(func() { _ = fault.Arm("", "") }) // disarming cannot fail
	for _, point := range []string{"docker.files.before", "docker.files.after"} {
		if err := fault.Arm(point+"=error", t.TempDir()); err != nil {
			t.Fatal(err)
		}
		if _, err := e.EnsureContainer(t.Context(), d, nil); err == nil || !strings.Contains(err.Error(), "injected fault") {
			t.Errorf("%s: %v", point, err)
		}
		e.wantVolumes(t, 0)
	}
	e.ensureApp(t, d, nil)
	e.wantVolumes(t, 1)
}

func TestANamedUserGetsAFolderVolumeAfterEveryFault(t *testing.T) {
	e := open(t)
	t.Cleanup(func() { _ = fault.Arm("", "") }) // disarming cannot fail
	img := dockertest.Image{Ports: []string{"8080/tcp"}, Files: map[string][]byte{"etc/passwd": []byte("shop:x:1234:1234::/:/app\n")}}
	for i, point := range []string{"docker.folder.before", "docker.folder.after"} {
		d := e.deploy(t, img, func(s *fsm.Spec) {
			s.Container.Port, s.Container.Runtime.User = 8080, "shop"
			s.Container.Volumes = []fsm.Volume{{Name: fmt.Sprint("uploads", i), Path: "/uploads"}}
			s.Container.Compose = &fsm.Compose{FolderModes: map[string]uint32{"/uploads": 0o755}}
		})
		if err := fault.Arm(point+"=error", t.TempDir()); err != nil {
			t.Fatal(err)
		}
		if _, err := e.EnsureContainer(t.Context(), d, nil); !errors.Is(err, fault.ErrInjected) {
			t.Errorf("%s: %v", point, err)
		}
		if got := respond(t, e.ensureApp(t, d, nil).Endpoint+"/write?path=/uploads/new"); !strings.HasPrefix(got, "200") {
			t.Errorf("after %s, a write returned %q", point, got)
		}
	}
}

func TestTasksRunOnceAndAreReplacedByTheApplication(t *testing.T) {
	t.Parallel()
	e := open(t)
	d := e.deploy(t, serving, func(s *fsm.Spec) {
		s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
		s.Container.Release = []fsm.ReleaseCommand{{Command: []string{"write", "/data/schema", "v2"}},
			{Command: []string{"leak", "3", "STEP"}, Env: map[string]string{"STEP": "NAME"}}}
	})
	run := func(n int) (id string, output []string, err error) {
		if err := e.StartTask(t.Context(), d, n, map[string]string{"NAME": "second"}); err != nil {
			t.Fatal(err)
		}
		err = e.WaitTask(t.Context(), d.Project, d.ID, func(line string) { output = append(output, line) })
		c := e.onlyApp(t)
		return c.ID + c.State.StartedAt, output, err
	}
	if err := e.WaitTask(t.Context(), d.Project, d.ID, nil); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("without a task: %v", err)
	}
	first, _, err := run(0)
	if again, _, errAgain := run(0); err != nil || errAgain != nil || again != first {
		t.Errorf("ran %s, then %s: %v, %v", first, again, err, errAgain)
	}
	_, output, err := run(1)
	if !errors.As(err, new(endedError)) || !strings.Contains(err.Error(), "code 3") || !slices.Equal(output, []string{"it is second"}) {
		t.Errorf("a failing task wrote %q: %v", output, err)
	}
	if got := respond(t, e.ensureApp(t, d, nil).Endpoint+"/read?path=/data/schema"); got != "200 v2" {
		t.Errorf("the application read %q", got)
	}
	e.onlyApp(t)
}

func TestSystemServiceUsesItsHostRights(t *testing.T) {
	t.Parallel()
	e := open(t)
	addr, err := loopback.Address()
	if err != nil {
		t.Fatal(err)
	}
	port := int(netip.MustParseAddrPort(addr).Port())
	memory := fsm.Mount{Type: fsm.MountDriver, Source: "memory", Target: "/memory", Options: map[string]string{"type": "tmpfs", "device": "tmpfs"}}
	d := e.deploy(t, serving, func(s *fsm.Spec) {
		s.Container.Port = port
		s.Container.Compose = &fsm.Compose{HostNetwork: true, Devices: []fsm.Device{{Source: "/dev/null", Target: "/dev/extra"}}, Mounts: []fsm.Mount{memory}}
	})
	inst := e.ensureApp(t, d, map[string]string{"PORT": strconv.Itoa(port)})
	if _, err := e.CheckContainer(t.Context(), d); err != nil || inst.Endpoint != "http://"+addr {
		t.Errorf("endpoint %s: %v", inst.Endpoint, err)
	}
	e.InvalidateEndpoint(daemon.App(d.Project, d.ID))
	if found, err := e.Endpoint(t.Context(), d.Project, d.ID, ""); err != nil || found != inst.Endpoint {
		t.Errorf("the listed container has another endpoint: %v", err)
	}
	if got := respond(t, inst.Endpoint+"/read?path=/proc/self/mounts") + respond(t, inst.Endpoint+"/stat?path=/dev/extra"); !strings.Contains(got, "tmpfs /memory tmpfs") || !strings.Contains(got, "200 Dc") {
		t.Errorf("the driver's volume or the device is missing:\n%s", got)
	}
	mounts := e.onlyApp(t).Mounts
	driven := mounts[slices.IndexFunc(mounts, func(m container.MountPoint) bool { return m.Destination == memory.Target })]
	if err := errors.Join(e.StopContainer(t.Context(), d.Project, d.ID, time.Second), e.API.VolumeRemove(t.Context(), driven.Name, false)); err != nil {
		t.Error(err)
	}
}
