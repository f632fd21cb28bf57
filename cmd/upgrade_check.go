package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/disk"
	"kontiki/node"
)

// upgradePlan reports whether a cluster can be upgraded to a binary, and in which order to upgrade the nodes.
type upgradePlan struct {
	Binary    program   `json:"binary"`
	Installed *program  `json:"installed,omitempty"` // the binary of this machine's node
	Data      string    `json:"data,omitempty"`      // of that node
	Cluster   string    `json:"cluster,omitempty"`
	Node      string    `json:"node,omitempty"`  // of this machine
	Level     fsm.Level `json:"level,omitempty"` // the cluster's level; omitted if no node reports it
	OK        bool      `json:"ok"`              // nothing is refused
	Checks    []finding `json:"checks"`
	Order     []turn    `json:"order"`             // of the nodes
	Outcome   string    `json:"outcome,omitempty"` // of kontiki upgrade

	standing node.Standing
}

// finding is the result of one check.
type finding struct {
	Check   string `json:"check"`
	Result  string `json:"result"` // ok, warning or refused
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
}

const (
	resultOK      = "ok"
	resultWarning = "warning"
	resultRefused = "refused"

	checkOfNodes = "nodes"
)

// turn is one node's place in the order.
type turn struct {
	Node    string `json:"node"`
	Role    string `json:"role"`
	Version string `json:"version,omitempty"`
	Updated bool   `json:"updated"`         // it runs the binary's version
	Ready   string `json:"ready,omitempty"` // URL that returns 200 when the next node can be upgraded
}

// plan runs the checks. If this machine has no node, it queries the cluster in the current context.
func (u *upgradeCmd) plan(ctx context.Context, new program, m machine) (*upgradePlan, error) {
	p := &upgradePlan{Binary: new, Data: m.data, Checks: []finding{}, Order: []turn{}}
	if m.data != "" {
		if err := u.askNode(ctx, m.data, p); err != nil {
			return nil, err
		}
	}
	if len(p.standing.Group.Peers) == 0 {
		if err := u.askCluster(ctx, p); err != nil && m.data == "" {
			return nil, err
		}
	}
	p.checkLevel()
	if m.binary != "" && m.data != "" {
		old, err := programAt(ctx, cmp.Or(u.previous, m.binary))
		if err != nil {
			return nil, err
		}
		p.Installed = &old
		p.checkPlatform()
		p.checkPlace(m.binary, u.installed)
	}
	p.checkNodes()
	p.checkMirror()
	p.Order = order(p.standing.Group, new)
	p.OK = !slices.ContainsFunc(p.Checks, func(f finding) bool { return f.Result == resultRefused })
	return p, nil
}

func (p *upgradePlan) add(check, result, hint, format string, args ...any) {
	p.Checks = append(p.Checks, finding{Check: check, Result: result, Message: fmt.Sprintf(format, args...), Hint: hint})
}

// askNode queries this machine's node, or reads its Raft log if it is stopped.
func (u *upgradeCmd) askNode(ctx context.Context, data string, p *upgradePlan) error {
	standing, err := node.Look(ctx, data)
	if errs.CodeOf(err) == errs.Conflict && standing.Node != "" { // running but unresponsive
		p.add("node", resultWarning, "check its log", "node %s is running but not responding: %s", standing.Node, standing.Unready)
		err = nil
	}
	if errors.Is(err, os.ErrPermission) {
		return usage("run it as root or as the node's user", "%s, the node's data directory, belongs to another user", data)
	}
	p.standing, p.Node, p.Cluster, p.Level = standing, standing.Node, standing.Cluster, standing.Level
	return err
}

// askCluster queries the API, which requires a token. It is needed for older nodes, which report little when queried
// with their own keys.
func (u *upgradeCmd) askCluster(ctx context.Context, p *upgradePlan) error {
	c, err := u.app.client()
	if err != nil {
		return err
	}
	group, err := c.Status(ctx)
	if err != nil {
		return err
	}
	if p.Cluster != "" && group.ID != p.Cluster { // the context points to another cluster
		return errs.New(errs.IdentityMismatch, "the node belongs to cluster %s, but the current context uses %s", p.Cluster, group.ID)
	}
	p.Cluster, p.Level = group.ID, max(group.Upgrade.Level, fsm.Level1) // commit 112726b reports no level
	p.standing.Group = group
	if m, err := c.Mirror(ctx); err == nil {
		p.standing.Mirror = &m
	}
	return nil
}

// checkLevel refuses a binary that does not support the cluster's level.
func (p *upgradePlan) checkLevel() {
	supports, follows := p.Binary.Level, p.standing.Follows
	switch {
	case p.Level > supports:
		p.add("level", resultRefused, "install a version that supports this level; kontiki upgrade shows what the nodes run",
			"the cluster is at level %d, and kontiki %s supports only levels up to %d", p.Level, p.Binary.Version, supports)
	case p.Level > 0:
		p.add("level", resultOK, "", "the cluster is at level %d, and kontiki %s supports levels up to %d", p.Level, p.Binary.Version, supports)
	case follows > 0 && follows <= supports:
		p.add("level", resultOK, "", "the running node supports levels up to %d, and kontiki %s up to %d", follows, p.Binary.Version, supports)
	default:
		p.add("level", resultRefused, "pass an API token with --token, or stop the node and try again", "cannot determine the cluster's level")
	}
}

func (p *upgradePlan) checkPlatform() {
	if p.Installed.Platform != p.Binary.Platform {
		p.add("platform", resultRefused, "get kontiki for "+p.Installed.Platform, "kontiki %s is for %s, and the installed one for %s", p.Binary.Version, p.Binary.Platform, p.Installed.Platform)
		return
	}
	p.add("platform", resultOK, "", "both binaries are for %s", p.Binary.Platform)
}

// checkPlace checks that the binary can be replaced, and that there is enough disk space for it and for the node.
func (p *upgradePlan) checkPlace(binary string, there bool) {
	dir := filepath.Dir(binary)
	if err := unix.Access(dir, unix.W_OK|unix.X_OK); err != nil {
		p.add("permission", resultRefused, "run it as root", "%s cannot be replaced: %v", binary, err)
	}
	var need int64
	if info, err := os.Stat("/proc/self/exe"); err == nil && !there {
		need = info.Size()
	}
	for _, place := range []struct {
		dir  string
		need int64
	}{{dir, need}, {p.Data, 0}} {
		if err := disk.Room(place.dir, place.need); err != nil {
			p.add("space", resultRefused, errs.From(err).Hint, "%v", err)
			return
		}
	}
	p.add("space", resultOK, "", "there is room for the binary in %s and for the node in %s", dir, p.Data)
}

// checkNodes refuses a restart that would cost the cluster its quorum while another node is down.
func (p *upgradePlan) checkNodes() {
	group := p.standing.Group
	if len(group.Peers) == 0 {
		p.add(checkOfNodes, resultWarning, "to check them, pass an API token with --token", "the other nodes are not known: the running version does not report them")
		return
	}
	if down := missing(group, p.Node); len(down) > 0 {
		names := strings.Join(down, ", ")
		result, hint := resultWarning, "find out why first: kontiki status"
		if costly(group, p.Node) {
			result, hint = resultRefused, "wait until "+names+" is ready, or start it; to continue anyway: --force"
		}
		p.add(checkOfNodes, result, hint, "not ready: %s", names)
		return
	}
	if others := waiting(group, p.Binary, p.Node); group.Leader == p.Node && p.Node != "" && len(others) > 0 {
		p.add(checkOfNodes, resultWarning, "update "+strings.Join(others, ", ")+" first", "node %s is the leader: upgrade it last", p.Node)
		return
	}
	p.add(checkOfNodes, resultOK, "", "no other node is down")
}

// missing returns the nodes other than but that are unreachable or not ready.
func missing(group api.ClusterStatus, but string) (names []string) {
	for _, p := range group.Peers {
		if p.ID != but && !serves(group, p) {
			names = append(names, p.ID)
		}
	}
	return names
}

// serves reports whether a node is up. A node of commit 112726b only has to be reachable.
func serves(group api.ClusterStatus, p api.Peer) bool {
	i := slices.IndexFunc(group.Upgrade.Nodes, func(n api.UpgradingNode) bool { return n.ID == p.ID })
	return p.Reachable && !p.LogStalled && (i < 0 || group.Upgrade.Nodes[i].Level <= fsm.Level1 || group.Upgrade.Nodes[i].Ready > 0)
}

// costly reports whether restarting a node would lose a quorum that the cluster has now, and would keep if all other
// voters were up.
func costly(group api.ClusterStatus, restarts string) bool {
	voters, up, votes := 0, 0, false
	for _, p := range group.Peers {
		if p.Role == api.RoleLearner {
			continue
		}
		voters++
		if p.ID == restarts {
			votes = true
		} else if serves(group, p) {
			up++
		}
	}
	majority := voters/2 + 1
	return votes && up < majority && up+1 >= majority && voters-1 >= majority
}

// waiting returns the nodes other than but that do not run the new version yet.
func waiting(group api.ClusterStatus, new program, but string) (names []string) {
	for _, p := range group.Peers {
		if p.ID != but && p.Version != new.Version {
			names = append(names, p.ID)
		}
	}
	return names
}

func (p *upgradePlan) checkMirror() {
	switch m := p.standing.Mirror; {
	case m == nil || m.State == api.MirrorOff || m.Unknown != "":
	case m.State == api.MirrorStopped || m.LastError != nil && m.State != api.MirrorStreaming:
		why := ""
		if m.LastError != nil {
			why = ": " + m.LastError.Message
		}
		p.add("mirror", resultWarning, "kontiki mirror status; the cluster works without it", "the mirror is in state %s%s", m.State, why)
	default:
		p.add("mirror", resultOK, "", "the mirror is in state %s; an upgraded leader migrates its tables automatically", m.State)
	}
}

// order returns the upgrade order: learners, then followers, then the leader.
func order(group api.ClusterStatus, new program) []turn {
	ranks := []string{api.RoleLearner, api.RoleFollower, api.RoleLeader}
	peers := slices.Clone(group.Peers) // sorted by ID
	slices.SortStableFunc(peers, func(a, b api.Peer) int { return slices.Index(ranks, a.Role) - slices.Index(ranks, b.Role) })
	turns := make([]turn, len(peers))
	for i, p := range peers {
		turns[i] = turn{Node: p.ID, Role: p.Role, Version: p.Version, Updated: p.Version == new.Version, Ready: "https://" + p.APIAddr + "/readyz?for=" + api.ForWrites}
	}
	return turns
}

func (u *upgradeCmd) showPlan(p *upgradePlan) error {
	can := "can take over"
	if !p.OK {
		can = "cannot take over"
	}
	u.app.say("kontiki %s for %s %s%s\n", p.Binary.Version, p.Binary.Platform, can, of(p))
	rows := make([][]string, len(p.Checks))
	for i, f := range p.Checks {
		rows[i] = []string{f.Check, f.Result, f.Message}
	}
	if err := u.app.table([]string{"check", "result", "message"}, rows); err != nil {
		return err
	}
	for _, f := range p.Checks {
		if f.Hint != "" {
			u.app.say("  next: %s", f.Hint)
		}
	}
	if len(p.Order) < 2 {
		return nil
	}
	fmt.Fprintln(u.app.Out)
	rows = make([][]string, len(p.Order))
	for i, t := range p.Order {
		state := "to be updated"
		if t.Updated {
			state = "updated"
		}
		rows[i] = []string{fmt.Sprint(i + 1), t.Node, orDash(t.Role), orDash(t.Version), state, t.Ready}
	}
	if err := u.app.table([]string{"order", "node", "role", "version", "state", "readiness URL"}, rows); err != nil {
		return err
	}
	u.app.say("\n  Update one node at a time, in this order. Wait for each node's readiness URL to return 200 before you continue.")
	return nil
}

func of(p *upgradePlan) string {
	switch {
	case p.Node != "":
		return fmt.Sprintf(" node %s of cluster %s", p.Node, p.Cluster)
	case p.Cluster != "":
		return " cluster " + p.Cluster
	}
	return ""
}
