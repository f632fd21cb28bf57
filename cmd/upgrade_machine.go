package cmd

import (
	"context"
	"debug/elf"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/upgrade"
	"kontiki/node"
)

// program is a binary of Kontiki.
type program struct {
	Path     string    `json:"path"`
	Version  string    `json:"version"`
	Level    fsm.Level `json:"level,omitempty"` // the highest that it supports; earlier versions do not say
	Platform string    `json:"platform"`
}

// thisProgram is the one that runs.
func thisProgram() (program, error) {
	path, err := os.Executable()
	if err != nil {
		return program{}, fmt.Errorf("find this program's file: %w", err)
	}
	return program{Path: strings.TrimSuffix(path, " (deleted)"), Version: node.Version, Level: fsm.LevelNewest, Platform: runtime.GOOS + "/" + runtime.GOARCH}, nil
}

// programAt asks a binary what it is.
func programAt(ctx context.Context, path string) (program, error) {
	p := program{Path: path}
	f, err := elf.Open(path)
	if err != nil {
		return p, usage("name the binary itself with --to", "%s is no program of Kontiki", path)
	}
	p.Platform = runtime.GOOS + "/" + architecture(f.Machine)
	_ = f.Close() // it was read only
	out, err := exec.CommandContext(ctx, path, "version", "--client", "--json").Output()
	if err != nil {
		return p, errs.New(errs.Invalid, "%s does not say its version: %w", path, err).WithHint("name the binary of kontiki with --to")
	}
	if err := json.Unmarshal(out, &p); err != nil || p.Version == "" {
		return p, errs.New(errs.Invalid, "%s is no program of Kontiki", path).WithHint("name the binary of kontiki with --to")
	}
	return p, nil
}

// architecture gives Go's name of a machine.
func architecture(m elf.Machine) string {
	switch m {
	case elf.EM_X86_64:
		return "amd64"
	case elf.EM_AARCH64:
		return "arm64"
	}
	return strings.ToLower(strings.TrimPrefix(m.String(), "EM_"))
}

// machine is the node of this machine, as far as there is one.
type machine struct {
	binary string // path of its program; "" when none is known
	data   string // its data directory; "" when none is known
	runs   *upgrade.Process
	by     upgrade.Supervisor // nil when nobody is known to restart it
	nodes  int                // that run the binary, when there are several and none was chosen
}

// find looks for this machine's node: in its service of systemd, else among the processes that run the binary.
func (u *upgradeCmd) find(ctx context.Context, self program) (m machine, err error) {
	m.data = u.data
	unit := upgrade.Unit(u.unit)
	if u.restart != "" {
		m.by = upgrade.Command(u.restart)
	}
	if upgrade.Booted() && u.app.Getenv("PATH") != "" {
		if m.runs, err = upgrade.Service(ctx, unit); err != nil {
			return m, err
		}
		if m.runs != nil {
			m.binary = m.runs.Binary
			if m.by == nil {
				m.by = unit
			}
		}
	}
	switch {
	case u.to != "":
		m.binary = u.to
	case u.installed:
		m.binary = self.Path
	case m.binary == "":
		m.binary = inPath("kontiki", u.app.Getenv("PATH"))
	}
	if m.binary == "" {
		return m, nil
	}
	if m.binary, err = filepath.Abs(m.binary); err == nil {
		m.binary, err = filepath.EvalSymlinks(m.binary) // what a link leads to is replaced, not the link
	}
	if err != nil {
		return m, usage("name the binary of this machine's node with --to", "find the installed binary: %w", err)
	}
	if m.runs == nil {
		switch all := u.processes(m.binary); len(all) {
		case 0:
		case 1:
			m.runs = &all[0]
		default:
			m.nodes = len(all)
		}
	}
	if m.data == "" && m.runs != nil {
		m.data, err = dataOf(*m.runs)
		if m.runs.PID == 0 && (err != nil || !hasNode(m.data)) { // the service is there before kontiki init
			m.data, err = "", nil
		}
	}
	return m, err
}

// hasNode reports whether a node has run with a data directory: one that has only joined has nothing yet that a version could fail to read.
func hasNode(data string) bool {
	if _, err := node.LoadIdentity(data); errs.CodeOf(err) == errs.NotFound {
		return false
	}
	_, err := os.Lstat(filepath.Join(data, "raft", "raft.db"))
	return !errors.Is(err, fs.ErrNotExist)
}

// processes finds those that run a node with a binary: that of --data, when it is given.
func (u *upgradeCmd) processes(binary string) []upgrade.Process {
	return slices.DeleteFunc(upgrade.Running(binary), func(p upgrade.Process) bool {
		if !slices.Contains(p.Args, "server") || slices.Contains(p.Args, "--dev") {
			return true
		}
		data, err := dataOf(p)
		return u.data != "" && (err != nil || !sameDir(data, u.data))
	})
}

func sameDir(a, b string) bool {
	one, err := os.Stat(a)
	two, err2 := os.Stat(b)
	return err == nil && err2 == nil && os.SameFile(one, two)
}

// dataOf gives the data directory of a node by how it is run: its flags, environment and configuration file.
func dataOf(p upgrade.Process) (string, error) {
	c := &cobra.Command{Use: "server", FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true}}
	paths := []string{"data", "config"} // that may be relative to where the node runs
	config := addNodeFlags(&app{Env: Env{Getenv: func(key string) string {
		value := p.Getenv(key)
		if value != "" && slices.ContainsFunc(paths, func(name string) bool { return envName(name) == key }) {
			return within(p.Dir, value)
		}
		return value
	}}}, c)
	if err := c.ParseFlags(p.Args); err != nil {
		return "", usage("name it with --data", "find the data directory of the node: %w", err)
	}
	for _, name := range paths {
		if flag := c.Flag(name); flag.Changed {
			if err := flag.Value.Set(within(p.Dir, flag.Value.String())); err != nil {
				return "", err
			}
		}
	}
	if err := config.load("data"); err != nil {
		return "", err
	}
	return within(p.Dir, config.text("data")), nil
}

// within gives a path that is relative to a folder.
func within(dir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

// inPath finds a program as a shell does.
func inPath(name, path string) string {
	for _, dir := range filepath.SplitList(path) {
		file := filepath.Join(dir, name)
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return file
		}
	}
	return ""
}
