package cmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/upgrade"
	"kontiki/node"
)

// keptAs is the file name suffix of the previous binary, which is kept next to the installed one.
const keptAs = ".previous"

// The outcomes of an upgrade that succeeds.
const (
	outcomeServes  = "serves"  // the node serves with the new version
	outcomeRestart = "restart" // the node must be restarted manually
	outcomeStopped = "stopped" // the node was not running and was not started
)

// isThere reports whether there is nothing to replace: this program is the installed one, or this machine has no node.
func (u *upgradeCmd) isThere(ctx context.Context, self program, m machine) (bool, error) {
	if m.binary == "" || m.data == "" && m.nodes == 0 && u.to == "" {
		return true, nil
	}
	same, err := upgrade.Same("/proc/self/exe", m.binary)
	if err != nil {
		return false, fmt.Errorf("compare this program with the installed one: %w", err)
	}
	kept := m.binary + keptAs
	if !same || !upgrade.Exists(kept) {
		return same, nil
	}
	if wasCutOff(ctx, self, m) {
		u.installed, u.resumed, u.previous = true, true, kept
		return false, nil
	}
	u.app.say("%s is this version, and the earlier one is still kept as %s\n  next: if the node was not restarted: kontiki upgrade --installed --previous %s; else remove that file\n", m.binary, kept, shellWord(kept))
	return true, nil
}

// wasCutOff reports whether an upgrade was interrupted before the restart: a copy of this program is installed, but the
// node still runs an older version.
func wasCutOff(ctx context.Context, self program, m machine) bool {
	at, err := os.Stat(m.binary)
	from, fromErr := os.Stat(self.Path)
	if err != nil || fromErr != nil || os.SameFile(at, from) || m.data == "" {
		return false
	}
	now, err := node.Ask(ctx, m.data)
	return err == nil && now.Version != self.Version
}

func (u *upgradeCmd) runCheck(ctx context.Context, self program, m machine) error {
	p, err := u.plan(ctx, self, m)
	if err != nil {
		return err
	}
	if u.app.json {
		err = u.app.printJSON(p)
	} else {
		err = u.showPlan(p)
	}
	if err == nil && !p.OK {
		return p.refusal()
	}
	return err
}

// refusal returns an error that lists the failed checks.
func (p *upgradePlan) refusal() error {
	var why, next []string
	for _, f := range p.Checks {
		if f.Result == resultRefused {
			why, next = append(why, f.Message), append(next, f.Hint)
		}
	}
	return errs.New(errs.Conflict, "kontiki %s cannot take over now: %s", p.Binary.Version, strings.Join(why, "; ")).WithHint("%s", strings.Join(next, "; "))
}

// onlyNodes reports whether the only failed check is that other nodes are down.
func (p *upgradePlan) onlyNodes() bool {
	for _, f := range p.Checks {
		if f.Result == resultRefused && f.Check != checkOfNodes {
			return false
		}
	}
	return true
}

// replace updates this machine's node.
func (u *upgradeCmd) replace(ctx context.Context, self program, m machine) error {
	switch {
	case m.nodes > 0:
		return usage("select one by its data directory with --data", "%d nodes of this machine run %s", m.nodes, m.binary)
	case m.data == "":
		return u.withoutNode(self, m)
	}
	p, err := u.plan(ctx, self, m)
	if err != nil {
		return err
	}
	if !u.app.json {
		if err := u.showPlan(p); err != nil {
			return err
		}
	}
	if !p.OK && !(u.force && p.onlyNodes()) {
		return u.refuse(p, m)
	}
	runs := p.standing.Process != "" || m.runs != nil && m.runs.PID != 0
	if !u.installed || u.resumed {
		question := fmt.Sprintf("Replace %s, which is kontiki %s, and restart node %s?", m.binary, p.Installed.Version, p.Node)
		if u.resumed {
			question = fmt.Sprintf("An interrupted upgrade has already replaced %s. Restart node %s with it?", m.binary, p.Node)
		}
		if err := u.app.confirm(u.yes, question); err != nil {
			return err
		}
	}
	s := u.swap(p, m)
	switch {
	case !runs:
		return u.place(s, p, outcomeStopped, fmt.Sprintf("start node %s, which did not run", p.Node))
	case m.by == nil:
		return u.place(s, p, outcomeRestart, "restart the node now: "+howToRestart(m))
	}
	if err := s.Run(ctx); err != nil {
		var back *upgrade.WentBack
		if errors.As(err, &back) {
			return &exitError{code: ExitWentBack, err: errs.New(errs.Unhealthy, "%w", err).WithHint("check the node's log for the cause, then try again")}
		}
		return err
	}
	if u.previous == m.binary+keptAs { // left by an interrupted upgrade
		if err := os.Remove(u.previous); err != nil {
			return fmt.Errorf("remove the previous binary: %w", err)
		}
	}
	return u.done(p, outcomeServes, fmt.Sprintf("node %s serves with kontiki %s\n  next: %s", p.Node, self.Version, p.next()))
}

// refuse aborts an upgrade that failed its checks. If an incompatible binary is already installed, the previous one is
// restored, so that the node still starts after a reboot.
func (u *upgradeCmd) refuse(p *upgradePlan, m machine) error {
	err := p.refusal()
	switch {
	case !u.installed:
		return err
	case p.onlyNodes():
		return &exitError{code: ExitNotStarted, err: errs.New(errs.Conflict, "node %s still runs the earlier version: %s", p.Node, errs.From(err).Message).
			WithHint("%s; then restart the node: %s", errs.From(err).Hint, howToRestart(m))}
	}
	if putErr := upgrade.Put(u.previous, m.binary); putErr != nil {
		return errs.Join(err, putErr)
	}
	return &exitError{code: ExitWentBack, err: errs.New(errs.Conflict, "restored the previous binary at %s without restarting the node: %s", m.binary, errs.From(err).Message).WithHint("%s", errs.From(err).Hint)}
}

// withoutNode replaces a binary that no local node uses.
func (u *upgradeCmd) withoutNode(self program, m machine) error {
	if u.installed {
		u.app.say("no node of this machine runs %s: there is nothing to restart", m.binary)
		return nil
	}
	if err := u.app.confirm(u.yes, fmt.Sprintf("No node of this machine runs %s. Replace it?", m.binary)); err != nil {
		return err
	}
	if err := upgrade.Put("/proc/self/exe", m.binary); err != nil {
		return err
	}
	return u.done(&upgradePlan{Binary: self, OK: true, Checks: []finding{}, Order: []turn{}}, outcomeStopped, m.binary+" is kontiki "+self.Version)
}

// place installs the binary without restarting the node.
func (u *upgradeCmd) place(s upgrade.Swap, p *upgradePlan, outcome, text string) error {
	if s.New != "" {
		if err := s.Place(); err != nil {
			return err
		}
		text = fmt.Sprintf("%s is kontiki %s\n  next: %s\n  to go back: mv %s %s, and restart the node", s.Path, p.Binary.Version, text, shellWord(s.Previous), shellWord(s.Path))
	}
	return u.done(p, outcome, text)
}

func (u *upgradeCmd) done(p *upgradePlan, outcome, text string) error {
	p.Outcome = outcome
	if u.app.json {
		return u.app.printJSON(p)
	}
	u.app.say("%s", text)
	return nil
}

// next returns the next step of the cluster's upgrade.
func (p *upgradePlan) next() string {
	for _, t := range p.Order {
		if t.Node != p.Node && !t.Updated {
			return "update node " + t.Node
		}
	}
	return "kontiki upgrade"
}

// howToRestart returns instructions for restarting the node.
func howToRestart(m machine) string {
	switch {
	case m.by != nil:
		return m.by.String()
	case m.runs != nil:
		line := []string{shellWord(m.binary)}
		for _, arg := range m.runs.Args {
			line = append(line, shellWord(arg))
		}
		return fmt.Sprintf("stop process %d with SIGTERM, then start it again: %s", m.runs.PID, strings.Join(line, " "))
	}
	return "kontiki server --data " + shellWord(m.data)
}

func (u *upgradeCmd) swap(p *upgradePlan, m machine) upgrade.Swap {
	w := &watch{data: m.data, before: p.standing, old: p.standing.Process, level: p.Level, within: u.within}
	s := upgrade.Swap{Path: m.binary, New: "/proc/self/exe", Previous: m.binary + keptAs, By: m.by, Serves: w.serves, Say: u.app.say}
	if u.installed {
		s.New, s.Previous = "", u.previous
	}
	s.MayGoBack = func(ctx context.Context) error { return w.mayGoBack(ctx, *p.Installed) }
	return s
}

// watch monitors a node after its restart.
type watch struct {
	data   string
	before node.Standing
	old    string    // the process that is being replaced
	level  fsm.Level // the highest cluster level seen
	within time.Duration
}

const (
	watchPause  = 250 * time.Millisecond
	watchSteady = 2 * time.Second // how long one process must stay ready
	// patienceBack is the minimum startup timeout for the previous version, because there is no further fallback.
	patienceBack = time.Minute
)

// serves waits until a new process is running and is as ready as the old one was.
func (w *watch) serves(ctx context.Context, earlier bool) error {
	within := w.within
	if earlier {
		within = max(within, patienceBack)
		if w.old == w.before.Process { // it was never restarted
			w.old = ""
		}
	}
	until := time.Now().Add(within)
	process, since, why, last := "", time.Time{}, "", ""
	for time.Now().Before(until) {
		now, err := node.Ask(ctx, w.data)
		w.level = max(w.level, now.Level)
		if now.Process != "" && now.Process != w.old {
			last = now.Process
		}
		switch why = w.lacks(now, err); {
		case why != "":
			process = ""
		case now.Process != process:
			process, since, why = now.Process, time.Now(), "it has only just become ready"
		case time.Since(since) >= watchSteady:
			return nil
		}
		if err := backoff.For(ctx, watchPause); err != nil {
			return err
		}
	}
	w.old = last // so that the current process is not mistaken for the previous version
	return errs.New(errs.Unavailable, "the node is not ready after %s: %s", within, why)
}

// lacks returns why the node is not as ready as before, or "" if it is.
func (w *watch) lacks(now node.Standing, err error) string {
	switch {
	case errs.CodeOf(err) == errs.Unavailable:
		return "it is not responding"
	case err != nil:
		return errs.From(err).Message
	case now.Process == w.old:
		return "it was not restarted"
	case now.Unready != "" && (w.before.Unready == "" || now.Ready == 0): // a node that had no leader before does not need one now
		return now.Unready
	}
	return ""
}

// mayGoBack returns an error if the cluster has moved to a level that the previous binary does not support.
func (w *watch) mayGoBack(ctx context.Context, old program) error {
	supports := max(old.Level, fsm.Level1)
	if old.Level == 0 && w.before.Version == "" { // neither the binary nor its node reports a level: assume that it supports the level it ran at
		supports = max(supports, w.before.Level, w.before.Follows)
	}
	if now, err := node.Look(ctx, w.data); err == nil {
		w.level = max(w.level, now.Level)
	}
	if w.level <= supports {
		return nil
	}
	return errs.New(errs.UpgradePending, "the cluster has moved to level %d, and kontiki %s supports only levels up to %d", w.level, old.Version, supports).
		WithHint("keep the new version and the node's data, and check the node's log; if it cannot be fixed, remove the node and rejoin it: kontiki peers remove")
}
