package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"kontiki/client"
	"kontiki/errs"
	"kontiki/internal/base/buildinfo"
	"kontiki/internal/config"
)

// Options select the node and how it is restarted. They correspond to the flags of kontiki upgrade.
type Options struct {
	Target         string        // path of the installed binary; "" to detect it
	Unit           string        // the node's systemd unit
	RestartCommand string        // shell command that is used instead of the unit
	DataDir        string        // the node's data directory; "" to detect it
	Timeout        time.Duration // how long the node may take to become ready
	Installed      bool          // whether the new binary is already installed
	Previous       string        // path of the previous binary, if Installed is set
	Force          bool          // restart the node even if the cluster loses quorum meanwhile
}

// Upgrader upgrades this machine's node. It is used for one call of Check or Run.
type Upgrader struct {
	Options
	Version    string // version of the running program
	SearchPath string // the PATH environment variable
	Node       LocalNode
	Client     func() (*client.Client, error) // returns a client for the cluster in the current context

	ShowPlan func(*Plan) error           // called before anything is changed
	Confirm  func(question string) error // an error aborts the upgrade
	Progress func(format string, args ...any)

	resumed bool // whether an interrupted upgrade has already installed the new binary
}

// previousSuffix is appended to the path of the installed binary to name the backup of the previous binary.
const previousSuffix = ".previous"

// runningBinary is the path of this program, even if its file has been replaced.
const runningBinary = "/proc/self/exe"

// The values of Plan.Outcome.
const (
	outcomeReady   = "serves"  // the node is ready with the new version
	outcomeRestart = "restart" // the node must be restarted manually
	outcomeStopped = "stopped" // the node was not running and was not started
)

// Check runs the checks and changes nothing.
func (u *Upgrader) Check(ctx context.Context) (*Plan, error) {
	binary, m, err := u.locate(ctx)
	if err != nil {
		return nil, err
	}
	return u.plan(ctx, binary, m)
}

// Run upgrades the node and returns the plan with its outcome. The plan is nil if the binary is already installed and
// no node uses it. Run returns ErrNothingToReplace if this program is the installed binary, or if this machine has no
// node.
func (u *Upgrader) Run(ctx context.Context) (*Plan, error) {
	binary, m, err := u.locate(ctx)
	if err == nil && !u.Installed {
		err = u.checkReplaceable(ctx, binary, m)
	}
	switch {
	case err != nil:
		return nil, err
	case m.nodes > 0:
		return nil, usageError("select a node by its data directory with --data", "cannot choose which node to upgrade: %d nodes on this machine run %s", m.nodes, m.binary)
	case m.data == "":
		return u.replaceUnused(binary, m)
	}
	p, err := u.plan(ctx, binary, m)
	if err != nil {
		return nil, err
	}
	return p, u.apply(ctx, p, m)
}

// locate returns the new binary and this machine's node.
func (u *Upgrader) locate(ctx context.Context) (binary Binary, m installation, err error) {
	binary, err = thisProgram(u.Version)
	if err == nil && u.Installed {
		u.Previous, err = filepath.Abs(u.Previous)
	}
	if err == nil {
		m, err = u.find(ctx, binary)
	}
	if err == nil && u.Installed && u.Target != "" { // the new binary is the installed file, not this program
		binary, err = inspectBinary(ctx, m.binary)
	}
	return binary, m, err
}

// checkReplaceable returns ErrNothingToReplace unless another binary is installed, or an interrupted upgrade can be resumed.
func (u *Upgrader) checkReplaceable(ctx context.Context, self Binary, m installation) error {
	if m.binary == "" || m.data == "" && m.nodes == 0 && u.Target == "" {
		return ErrNothingToReplace
	}
	same, err := SameContent(runningBinary, m.binary)
	previous := m.binary + previousSuffix
	switch {
	case err != nil:
		return fmt.Errorf("failed to compare this program with the installed one: %w", err)
	case !same:
		return nil
	case !Exists(previous):
		return ErrNothingToReplace
	}
	if m.data != "" {
		switch now, err := u.Node.Query(ctx, m.data); {
		case errors.Is(err, os.ErrPermission): // the node may well be running
		case err != nil:
			u.Progress("%s has this version, but the node does not respond: %s\n  next: check the node's log, and keep the previous binary at %s\n"+
				"  to roll back, unless the cluster has moved to a higher feature level: stop the node, run mv %s %s, and start the node\n",
				m.binary, errs.From(err).Message, previous, config.ShellQuote(previous), config.ShellQuote(m.binary))
			return ErrNothingToReplace
		case wasInterrupted(self, m, now):
			u.Installed, u.resumed, u.Previous = true, true, previous
			return nil
		}
	}
	u.Progress("%s is already up to date. The previous binary is still saved at %s\n  next: if the node has been restarted, delete that file. Otherwise, run: kontiki upgrade --installed --previous %s\n",
		m.binary, previous, config.ShellQuote(previous))
	return ErrNothingToReplace
}

// apply shows and confirms the plan, installs the binary and restarts the node. It sets p.Outcome.
func (u *Upgrader) apply(ctx context.Context, p *Plan, m installation) error {
	if err := u.ShowPlan(p); err != nil {
		return err
	}
	if u.refuses(p) {
		return u.abort(p, m)
	}
	if !u.Installed || u.resumed {
		question := fmt.Sprintf("Replace %s (currently version %s) and restart node %s?", m.binary, buildinfo.Display(p.Installed.Version), p.Node)
		if u.resumed {
			question = fmt.Sprintf("An interrupted upgrade has already replaced %s. Restart node %s with it?", m.binary, p.Node)
		}
		if err := u.Confirm(question); err != nil {
			return err
		}
		now, err := u.plan(ctx, p.Binary, m) // a node may have gone down while the prompt was open
		if err != nil {
			return err
		}
		if *p = *now; u.refuses(p) {
			return u.abort(p, m)
		}
	}
	s := u.swap(p, m)
	switch running := p.status.Process != "" || m.process != nil && m.process.PID != 0; {
	case !running:
		p.Outcome = outcomeStopped
		return u.installOnly(s, p, fmt.Sprintf("start node %s, which was not running", p.Node))
	case m.supervisor == nil:
		p.Outcome = outcomeRestart
		return u.installOnly(s, p, "restart the node now: "+howToRestart(m))
	}
	if err := s.Run(ctx); errors.As(err, new(*RolledBackError)) {
		return classified{ErrRolledBack, errs.New(errs.Unhealthy, "%w", err).WithHint("check the node's log for the cause, then try again")}
	} else if err != nil {
		return err
	}
	if u.Previous == m.binary+previousSuffix { // remove the backup that an interrupted upgrade left behind
		if err := os.Remove(u.Previous); err != nil {
			return fmt.Errorf("failed to remove the previous binary: %w", err)
		}
	}
	p.Outcome = outcomeReady
	u.Progress("node %s is ready and runs kontiki %s\n  next: %s", p.Node, p.Binary.Version, p.next())
	return nil
}

// refuses reports whether a check has failed that Force does not override.
func (u *Upgrader) refuses(p *Plan) bool { return !p.OK && !(u.Force && p.onlyNodesDown()) }

// abort ends an upgrade that failed its checks. If an incompatible binary is already installed, the previous binary is
// restored, so that the node still starts after a reboot.
func (u *Upgrader) abort(p *Plan, m installation) error {
	failed := errs.From(p.Err())
	switch {
	case !u.Installed:
		return failed
	case p.onlyNodesDown():
		return classified{ErrNotRestarted, errs.New(errs.Conflict, "node %s still runs the previous version: %s", p.Node, failed.Message).
			WithHint("%s; then restart the node: %s", failed.Hint, howToRestart(m))}
	}
	if err := Put(u.Previous, m.binary); err != nil {
		return errs.Join(failed, err)
	}
	return classified{ErrRolledBack, errs.New(errs.Conflict, "restored the previous binary at %s without restarting the node: %s", m.binary, failed.Message).WithHint("%s", failed.Hint)}
}

// replaceUnused replaces a binary that no local node uses.
func (u *Upgrader) replaceUnused(self Binary, m installation) (*Plan, error) {
	if u.Installed {
		u.Progress("nothing to restart: no node on this machine is running %s", m.binary)
		return nil, nil
	}
	if err := u.Confirm(fmt.Sprintf("No node on this machine runs %s. Replace this binary anyway?", m.binary)); err != nil {
		return nil, err
	}
	if err := Put(runningBinary, m.binary); err != nil {
		return nil, err
	}
	u.Progress("installed kontiki %s at %s", self.Version, m.binary)
	return &Plan{Binary: self, OK: true, Checks: []Check{}, Order: []Step{}, Outcome: outcomeStopped}, nil
}

// installOnly installs the binary without restarting the node, and reports the next step.
func (u *Upgrader) installOnly(s Swap, p *Plan, next string) error {
	if s.New == "" {
		u.Progress("%s", next)
		return nil
	}
	if err := s.Install(); err != nil {
		return err
	}
	u.Progress("installed kontiki %s at %s\n  next: %s\n  to roll back: mv %s %s, and restart the node", p.Binary.Version, s.Path, next, config.ShellQuote(s.Previous), config.ShellQuote(s.Path))
	return nil
}

func (u *Upgrader) swap(p *Plan, m installation) Swap {
	r := &readiness{node: u.Node, data: m.data, before: p.status, old: p.status.Process, level: p.Level, timeout: u.Timeout}
	s := Swap{Path: m.binary, New: runningBinary, Previous: m.binary + previousSuffix, Supervisor: m.supervisor, WaitReady: r.wait, Progress: u.Progress}
	if u.Installed {
		s.New, s.Previous = "", u.Previous
	}
	s.CanRollBack = func(ctx context.Context) error { return r.canRollBack(ctx, *p.Installed) }
	return s
}

// wasInterrupted reports whether an upgrade was interrupted before the restart: a copy of this program is installed, but the
// node still runs an older version.
func wasInterrupted(self Binary, m installation, now NodeStatus) bool {
	installed, err := os.Stat(m.binary)
	from, fromErr := os.Stat(self.Path)
	return err == nil && fromErr == nil && !os.SameFile(installed, from) && now.Version != self.Version
}

// howToRestart returns instructions for restarting the node.
func howToRestart(m installation) string {
	switch {
	case m.supervisor != nil:
		return m.supervisor.String()
	case m.process != nil:
		line := []string{config.ShellQuote(m.binary)}
		for _, arg := range m.process.Args {
			line = append(line, config.ShellQuote(arg))
		}
		return fmt.Sprintf("stop process %d with SIGTERM, then start it again: %s", m.process.PID, strings.Join(line, " "))
	}
	return "kontiki server --data " + config.ShellQuote(m.data)
}
