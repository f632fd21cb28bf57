package dockertest

import (
	"archive/tar"
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/internal/base/scratch"
	"kontiki/internal/base/testtier"
)

// Machine is a minimal Debian system with systemd, in a container. Tests install packages and run services in it as on
// a real machine. It has its own network, users and processes, and no Go, Docker or host files.
type Machine struct {
	Address string // reachable from the host and from other machines
	host    string
	id      string
}

const (
	machineStarts = 5 * time.Minute  // boot timeout, allowing for a busy host
	machineWorks  = 10 * time.Minute // timeout of one Run
)

// boot is the script that mounts a private cgroup v2 tree, regardless of the host's cgroup version, creates the TUN device, and starts init.
const boot = `mkdir -p /dev/net; mknod -m 666 /dev/net/tun c 10 200; umount -R -l /sys/fs/cgroup; mount -t cgroup2 cgroup2 /sys/fs/cgroup && exec /sbin/init`

// NewMachine starts a machine and waits until systemd has booted. Its root file system comes from scripts/setup debian.
// It is removed after the test.
func NewMachine(t testing.TB, name string) *Machine {
	t.Helper()
	testtier.Slow(t)
	m := &Machine{}
	image := m.image(t)
	dir, err := scratch.New("/var/tmp", "kontiki-machine-", removeMachine)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(removeMachine(dir.Path), dir.Remove()); err != nil {
			t.Error(err)
		}
	})
	container := "kontiki-machine-" + strings.ToLower(rand.Text()[:8])
	if err := os.WriteFile(filepath.Join(dir.Path, machineFile), []byte(container), 0o600); err != nil {
		t.Fatal(err)
	}
	var made struct{ ID string }
	post(t, m.host, "/containers/create?name="+container, map[string]any{
		"Image": image, "Hostname": name, "Cmd": []string{"/bin/sh", "-c", boot}, "Env": []string{"container=docker"}, "StopSignal": "SIGRTMIN+3",
		"HostConfig": map[string]any{"CapAdd": []string{"SYS_ADMIN", "SYS_NICE", "NET_ADMIN", "SYS_PTRACE"}, "CgroupnsMode": "private",
			"DeviceCgroupRules": []string{"c 10:200 rwm"},
			"SecurityOpt":       []string{"seccomp=unconfined", "apparmor=unconfined"}},
	}, &made)
	m.id = made.ID
	act(t, m.host, http.MethodPost, "/containers/"+m.id+"/start", "")
	m.await(t)
	return m
}

// Restart reboots the machine and waits until systemd has booted.
func (m *Machine) Restart(t testing.TB) {
	t.Helper()
	act(t, m.host, http.MethodPost, "/containers/"+m.id+"/restart?t=60", "")
	m.await(t)
}

// await waits until systemd has booted.
func (m *Machine) await(t testing.TB) {
	t.Helper()
	deadline := time.Now().Add(machineStarts)
	for {
		out, _ := m.Try(t, "systemctl is-system-running --wait") // fails immediately until systemd is up
		switch strings.TrimSpace(out) {
		case "running":
			var is struct{ NetworkSettings struct{ IPAddress string } }
			list(t, m.host, "/containers/"+m.id+"/json", &is)
			m.Address = is.NetworkSettings.IPAddress
			return
		case "degraded":
			t.Fatalf("some units on the machine failed to start:\n%s", m.Run(t, "systemctl --failed --no-pager"))
		}
		if time.Now().After(deadline) {
			t.Fatalf("the machine failed to start: %s", out)
		}
	}
}

// Run runs a shell script on the machine as root and returns its output. The script must succeed.
func (m *Machine) Run(t testing.TB, script string) string {
	t.Helper()
	out, code := m.Try(t, script)
	if code != 0 {
		t.Fatalf("%s\nends with %d:\n%s", script, code, out)
	}
	return out
}

// Try runs a shell script on the machine as root and returns its combined output and exit code.
func (m *Machine) Try(t testing.TB, script string) (out string, code int) {
	t.Helper()
	var made struct{ ID string }
	post(t, m.host, "/containers/"+m.id+"/exec", map[string]any{"AttachStdout": true, "AttachStderr": true, "WorkingDir": "/root",
		"Env": []string{"HOME=/root", "LANG=C.UTF-8", "DEBIAN_FRONTEND=noninteractive"}, "Cmd": []string{"/bin/bash", "-euo", "pipefail", "-c", script}}, &made)
	res, err := sendWithin(machineWorks, m.host, http.MethodPost, "/exec/"+made.ID+"/start", "application/json", strings.NewReader(`{}`))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	said, err := plain(res.Body)
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, said)
	}
	var ended struct{ ExitCode int }
	list(t, m.host, "/exec/"+made.ID+"/json", &ended)
	return said, ended.ExitCode
}

// plain returns the text of a multiplexed Docker stream.
func plain(stream io.Reader) (string, error) {
	var out strings.Builder
	for {
		var header [8]byte
		if _, err := io.ReadFull(stream, header[:]); errors.Is(err, io.EOF) {
			return out.String(), nil
		} else if err != nil {
			return out.String(), err
		}
		if _, err := io.CopyN(&out, stream, int64(binary.BigEndian.Uint32(header[4:]))); err != nil {
			return out.String(), err
		}
	}
}

// Copy copies a local file or directory to a path on the machine, creating parent directories. The copies are owned by
// root.
func (m *Machine) Copy(t testing.TB, from, to string) {
	t.Helper()
	info, err := os.Stat(from)
	if err != nil {
		t.Fatal(err)
	}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	if info.IsDir() {
		err = w.AddFS(os.DirFS(from))
	} else {
		err = addFile(w, from, path.Base(to), info)
		to = path.Dir(to)
	}
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	m.Run(t, "mkdir -p '"+to+"'")
	request(t, m.host, http.MethodPut, "/containers/"+m.id+"/archive?path="+url.QueryEscape(to), archive.Bytes())
}

func addFile(w *tar.Writer, from, name string, info os.FileInfo) error {
	header, err := tar.FileInfoHeader(info, "")
	if err != nil {
		return err
	}
	header.Name, header.Uid, header.Gid, header.Uname, header.Gname = name, 0, 0, "", ""
	if err := w.WriteHeader(header); err != nil {
		return err
	}
	f, err := os.Open(from)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(w, f)
	return err
}

const machineFile = "container"

// removeMachine removes the machine recorded in dir, if it exists.
func removeMachine(dir string) error {
	name, err := os.ReadFile(filepath.Join(dir, machineFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil // no machine was created
	}
	if err != nil {
		return err
	}
	res, err := send("", http.MethodDelete, "/containers/"+string(name)+"?force=1&v=1", "", nil)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode >= 300 && res.StatusCode != http.StatusNotFound {
		return fmt.Errorf("remove machine %s: %s", name, res.Status)
	}
	return nil
}

var importing sync.Mutex

// image returns the name of the machine image, importing it on first use. The engine keeps it for later tests.
func (m *Machine) image(t testing.TB) string {
	t.Helper()
	root := os.Getenv("KONTIKI_DEBIAN")
	info, err := os.Stat(root)
	if err != nil {
		t.Fatal("this test requires a Debian root file system: run scripts/setup debian as root on Debian or Ubuntu")
	}
	importing.Lock()
	defer importing.Unlock()
	repository, tag := "kontiki-test-debian", fmt.Sprint(info.ModTime().Unix())
	res, err := send(m.host, http.MethodGet, "/images/"+repository+":"+tag+"/json", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	_ = res.Body.Close() // only the status matters
	if res.StatusCode == http.StatusOK {
		return repository + ":" + tag
	}
	f, err := os.Open(root)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	res, err = sendWithin(machineWorks, m.host, http.MethodPost, "/images/create?fromSrc=-&repo="+repository+"&tag="+tag, "application/x-tar", f)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	for answers := json.NewDecoder(res.Body); ; {
		var said struct{ Error string }
		if err := answers.Decode(&said); errors.Is(err, io.EOF) {
			return repository + ":" + tag
		} else if err != nil || said.Error != "" {
			t.Fatalf("import %s: %v %s", root, err, said.Error)
		}
	}
}
