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

// program describes a Kontiki binary.
type program struct {
	Path     string    `json:"path"`
	Version  string    `json:"version"`
	Level    fsm.Level `json:"level,omitempty"` // the highest supported level; not reported by older versions
	Platform string    `json:"platform"`
}

// thisProgram describes the running binary.
func thisProgram() (program, error) {
	path, err := os.Executable()
	if err != nil {
		return program{}, fmt.Errorf("find this program's file: %w", err)
	}
	return program{Path: strings.TrimSuffix(path, " (deleted)"), Version: node.Version, Level: fsm.LevelNewest, Platform: runtime.GOOS + "/" + runtime.GOARCH}, nil
}

// programAt runs the binary at path to get its version.
func programAt(ctx context.Context, path string) (program, error) {
	p := program{Path: path}
	f, err := elf.Open(path)
	if err != nil {
		return p, usage("specify the binary itself with --to", "%s is not a Kontiki binary", path)
	}
	p.Platform = runtime.GOOS + "/" + architecture(f.Machine)
	_ = f.Close() // opened read-only
	out, err := exec.CommandContext(ctx, path, "version", "--client", "--json").Output()
	if err != nil {
		return p, errs.New(errs.Invalid, "%s did not report its version: %w", path, err).WithHint("specify the kontiki binary with --to")
	}
	if err := json.Unmarshal(out, &p); err != nil || p.Version == "" {
		return p, errs.New(errs.Invalid, "%s is not a Kontiki binary", path).WithHint("specify the kontiki binary with --to")
	}
	return p, nil
}

// architecture returns the GOARCH name of an ELF machine type.
func architecture(m elf.Machine) string {
	switch m {
	case elf.EM_X86_64:
		return "amd64"
	case elf.EM_AARCH64:
		return "arm64"
	}
	return strings.ToLower(strings.TrimPrefix(m.String(), "EM_"))
}

// machine describes this machine's node, if there is one.
type machine struct {
	binary string // path of its program; "" when none is known
	data   string // its data directory; "" when none is known
	runs   *upgrade.Process
	by     upgrade.Supervisor // restarts the node; nil if unknown
	nodes  int                // number of nodes that run the binary, if there are several and none was chosen
}

// find locates this machine's node: through its systemd service, or else among the processes that run the binary.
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
		m.binary, err = filepath.EvalSymlinks(m.binary) // replace the target of a symlink, not the link
	}
	if err != nil {
		return m, usage("specify the node's binary with --to", "find the installed binary: %w", err)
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
		if m.runs.PID == 0 && (err != nil || !hasNode(m.data)) { // the service exists before kontiki init has run
			m.data, err = "", nil
		}
	}
	return m, err
}

// hasNode reports whether a node has run in a data directory. One that has only joined has no data yet that a version
// could fail to read.
func hasNode(data string) bool {
	if _, err := node.LoadIdentity(data); errs.CodeOf(err) == errs.NotFound {
		return false
	}
	_, err := os.Lstat(filepath.Join(data, "raft", "raft.db"))
	return !errors.Is(err, fs.ErrNotExist)
}

// processes returns the node processes that run a binary, restricted to --data if it is set.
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

// dataOf determines a node's data directory from its flags, environment and configuration file.
func dataOf(p upgrade.Process) (string, error) {
	c := &cobra.Command{Use: "server", FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true}}
	paths := []string{"data", "config"} // may be relative to the node's working directory
	config := addNodeFlags(&app{Env: Env{Getenv: func(key string) string {
		value := p.Getenv(key)
		if value != "" && slices.ContainsFunc(paths, func(name string) bool { return envName(name) == key }) {
			return within(p.Dir, value)
		}
		return value
	}}}, c)
	if err := c.ParseFlags(p.Args); err != nil {
		return "", usage("specify it with --data", "find the data directory of the node: %w", err)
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

// within resolves path relative to dir.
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
