package upgrade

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
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/disk"
)

// Plan reports whether a cluster can be upgraded to a binary, and in which order to upgrade the nodes.
type Plan struct {
	Binary    Binary    `json:"binary"`
	Installed *Binary   `json:"installed,omitempty"` // the binary of this machine's node
	Data      string    `json:"data,omitempty"`      // that node's data directory
	Cluster   string    `json:"cluster,omitempty"`
	Node      string    `json:"node,omitempty"`  // this machine's node
	Level     fsm.Level `json:"level,omitempty"` // the cluster's level; omitted if no node reports it
	OK        bool      `json:"ok"`              // true unless a check has the result "refused"
	Checks    []Check   `json:"checks"`
	Order     []Step    `json:"order"`             // the order in which to upgrade the nodes
	Outcome   string    `json:"outcome,omitempty"` // set after a successful upgrade

	status NodeStatus
}

// Check is the result of one check.
type Check struct {
	Check   string `json:"check"`
	Result  string `json:"result"` // ok, warning or refused
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
}

const (
	resultOK      = "ok"
	resultWarning = "warning"
	resultRefused = "refused"

	nodesCheck = "nodes"
)

// Step is one node's position in the upgrade order.
type Step struct {
	Node    string `json:"node"`
	Role    string `json:"role"`
	Version string `json:"version,omitempty"`
	Updated bool   `json:"updated"`         // whether the node already runs the binary's version
	Ready   string `json:"ready,omitempty"` // URL that returns 200 when the next node can be upgraded
}

// plan runs the checks. If this machine has no node, it queries the cluster in the current context.
func (u *Upgrader) plan(ctx context.Context, binary Binary, m installation) (*Plan, error) {
	p := &Plan{Binary: binary, Data: m.data, Checks: []Check{}, Order: []Step{}}
	if m.data != "" {
		if err := u.queryNode(ctx, m.data, p); err != nil {
			return nil, err
		}
	}
	if len(p.status.ClusterStatus.Peers) == 0 {
		if err := u.queryCluster(ctx, p); err != nil && m.data == "" {
			return nil, err
		}
	}
	p.checkLevel()
	if m.binary != "" && m.data != "" {
		old, err := inspectBinary(ctx, cmp.Or(u.Previous, m.binary))
		if err != nil {
			return nil, err
		}
		p.Installed = &old
		p.checkPlatform()
		p.checkInstallDir(m.binary, u.Installed)
	}
	p.checkNodes()
	p.checkMirror()
	p.Order = order(p.status.ClusterStatus, binary)
	p.OK = !slices.ContainsFunc(p.Checks, func(f Check) bool { return f.Result == resultRefused })
	return p, nil
}

func (p *Plan) add(check, result, hint, format string, args ...any) {
	p.Checks = append(p.Checks, Check{Check: check, Result: result, Message: fmt.Sprintf(format, args...), Hint: hint})
}

// queryNode queries this machine's node, or reads its Raft log if it is stopped.
func (u *Upgrader) queryNode(ctx context.Context, data string, p *Plan) error {
	status, err := backoff.Recheck(ctx, func(ctx context.Context) (NodeStatus, error) { return u.Node.Inspect(ctx, data) }, reachesAll)
	if errs.CodeOf(err) == errs.Conflict && status.Node != "" { // the node is running but does not respond
		p.add("node", resultWarning, "check the node's log", "node %s is running but not responding: %s", status.Node, status.Unready)
		err = nil
	}
	if errors.Is(err, os.ErrPermission) {
		return usageError("run the upgrade as root or as the node's user", "the node's data directory %s is owned by another user", data)
	}
	p.status, p.Node, p.Cluster, p.Level = status, status.Node, status.Cluster, status.Level
	return err
}

func reachesAll(status NodeStatus) bool {
	return !slices.ContainsFunc(status.ClusterStatus.Peers, func(p api.Peer) bool { return !p.Reachable })
}

// queryCluster queries the API, which requires a token. It is needed for older nodes, which do not report the cluster
// status to a local client.
func (u *Upgrader) queryCluster(ctx context.Context, p *Plan) error {
	c, err := u.Client()
	if err != nil {
		return err
	}
	cluster, err := c.Status(ctx)
	if err != nil {
		return err
	}
	if p.Cluster != "" && cluster.ID != p.Cluster { // the context points to another cluster
		return errs.New(errs.IdentityMismatch, "the node belongs to cluster %s, but the current context points to cluster %s", p.Cluster, cluster.ID)
	}
	p.Cluster, p.Level = cluster.ID, max(cluster.Upgrade.Level, fsm.Level1) // nodes of version 0.1.0 report no level
	p.status.ClusterStatus = cluster
	if m, err := c.Mirror(ctx); err == nil {
		p.status.Mirror = &m
	}
	return nil
}

// checkLevel refuses a binary that does not support the cluster's level.
func (p *Plan) checkLevel() {
	supports, nodeSupports := p.Binary.Level, p.status.MaxLevel
	switch {
	case p.Level > supports:
		p.add("level", resultRefused, "install a version that supports this feature level; kontiki upgrade shows each node's version",
			"the cluster is at feature level %d, and kontiki %s supports only levels up to %d", p.Level, p.Binary.Version, supports)
	case p.Level > 0:
		p.add("level", resultOK, "", "the cluster is at feature level %d, and kontiki %s supports levels up to %d", p.Level, p.Binary.Version, supports)
	case nodeSupports > 0 && nodeSupports <= supports:
		p.add("level", resultOK, "", "the running node supports feature levels up to %d, and kontiki %s supports up to %d", nodeSupports, p.Binary.Version, supports)
	default:
		p.add("level", resultRefused, "pass an API token with --token, or stop the node and try again", "cannot determine the cluster's feature level")
	}
}

func (p *Plan) checkPlatform() {
	if p.Installed.Platform != p.Binary.Platform {
		p.add("platform", resultRefused, "download kontiki for "+p.Installed.Platform, "kontiki %s is built for %s, but the installed binary is built for %s", p.Binary.Version, p.Binary.Platform, p.Installed.Platform)
		return
	}
	p.add("platform", resultOK, "", "the installed and the new binary are both built for %s", p.Binary.Platform)
}

// checkInstallDir checks that the binary can be replaced, and that there is enough disk space for it and for the node.
func (p *Plan) checkInstallDir(binary string, installed bool) {
	dir := filepath.Dir(binary)
	if err := unix.Access(dir, unix.W_OK|unix.X_OK); err != nil {
		p.add("permission", resultRefused, "run the upgrade as root", "%s cannot be replaced: %v", binary, err)
	}
	var need int64
	if info, err := os.Stat(runningBinary); err == nil && !installed {
		need = info.Size()
	}
	for _, place := range []struct {
		dir  string
		need int64
	}{{dir, need}, {p.Data, 0}} {
		if err := disk.CheckSpace(place.dir, place.need); err != nil {
			p.add("space", resultRefused, errs.From(err).Hint, "%v", err)
			return
		}
	}
	p.add("space", resultOK, "", "enough free space for the binary in %s and for the node in %s", dir, p.Data)
}

// checkNodes refuses a restart that would cost the cluster its quorum while another node is down.
func (p *Plan) checkNodes() {
	cluster := p.status.ClusterStatus
	if len(cluster.Peers) == 0 {
		p.add(nodesCheck, resultWarning, "to check the other nodes, pass an API token with --token", "cannot check the other nodes: the running version of Kontiki does not report their status")
		return
	}
	if down := downNodes(cluster, p.Node); len(down) > 0 {
		names := strings.Join(down, ", ")
		result, hint := resultWarning, "run kontiki status to find the cause before you upgrade"
		if losesQuorum(cluster, p.Node) {
			result, hint = resultRefused, "restarting this node now would lose quorum. Wait for "+names+" to be running and ready, or use --force to continue anyway"
		}
		p.add(nodesCheck, result, hint, "not ready: %s", names)
		return
	}
	if others := outdatedNodes(cluster, p.Binary, p.Node); cluster.Leader == p.Node && p.Node != "" && len(others) > 0 {
		p.add(nodesCheck, resultWarning, "upgrade "+strings.Join(others, ", ")+" first", "node %s is the leader and should be upgraded last", p.Node)
		return
	}
	p.add(nodesCheck, resultOK, "", "no other node is down")
}

// downNodes returns the nodes that are unreachable or not ready, other than the node named by except.
func downNodes(cluster api.ClusterStatus, except string) (names []string) {
	for _, p := range cluster.Peers {
		if p.ID != except && !isUp(cluster, p) {
			names = append(names, p.ID)
		}
	}
	return names
}

// isUp reports whether a node is reachable and ready. Nodes of version 0.1.0 do not report readiness, so they
// only have to be reachable.
func isUp(cluster api.ClusterStatus, p api.Peer) bool {
	i := slices.IndexFunc(cluster.Upgrade.Nodes, func(n api.UpgradingNode) bool { return n.ID == p.ID })
	return p.Reachable && !p.LogStalled && (i < 0 || cluster.Upgrade.Nodes[i].Level <= fsm.Level1 || cluster.Upgrade.Nodes[i].Ready > 0)
}

// losesQuorum reports whether restarting a node would cost the cluster its quorum because other voters are down. It
// returns false if the restart would cost the quorum even with all other voters up, or if the quorum is already lost.
func losesQuorum(cluster api.ClusterStatus, restarted string) bool {
	voters, up, votes := 0, 0, false
	for _, p := range cluster.Peers {
		if p.Role == api.RoleLearner {
			continue
		}
		voters++
		if p.ID == restarted {
			votes = true
		} else if isUp(cluster, p) {
			up++
		}
	}
	majority := voters/2 + 1
	return votes && up < majority && up+1 >= majority && voters-1 >= majority
}

// outdatedNodes returns the nodes that do not run the new version yet, other than the node named by except.
func outdatedNodes(cluster api.ClusterStatus, binary Binary, except string) (names []string) {
	for _, p := range cluster.Peers {
		if p.ID != except && p.Version != binary.Version {
			names = append(names, p.ID)
		}
	}
	return names
}

func (p *Plan) checkMirror() {
	switch m := p.status.Mirror; {
	case m == nil || m.State == api.MirrorOff || m.Unknown != "":
	case m.State == api.MirrorStopped || m.LastError != nil && m.State != api.MirrorStreaming:
		reason := ""
		if m.LastError != nil {
			reason = ": " + m.LastError.Message
		}
		p.add("mirror", resultWarning, "see kontiki mirror status; the cluster works without the mirror", "the PostgreSQL mirror is in state %s%s", m.State, reason)
	default:
		p.add("mirror", resultOK, "", "the PostgreSQL mirror is in state %s; its tables are migrated automatically once the leader is upgraded", m.State)
	}
}

// order returns the upgrade order: learners, then followers, then the leader.
func order(cluster api.ClusterStatus, binary Binary) []Step {
	ranks := []string{api.RoleLearner, api.RoleFollower, api.RoleLeader}
	peers := slices.Clone(cluster.Peers) // already sorted by ID; the stable sort keeps that order within each role
	slices.SortStableFunc(peers, func(a, b api.Peer) int { return slices.Index(ranks, a.Role) - slices.Index(ranks, b.Role) })
	steps := make([]Step, len(peers))
	for i, p := range peers {
		steps[i] = Step{Node: p.ID, Role: p.Role, Version: p.Version, Updated: p.Version == binary.Version, Ready: "https://" + p.APIAddr + "/readyz?for=" + api.ForWrites}
	}
	return steps
}

// Err returns an error that lists the failed checks, or nil if there are none.
func (p *Plan) Err() error {
	if p.OK {
		return nil
	}
	var why, next []string
	for _, f := range p.Checks {
		if f.Result == resultRefused {
			why, next = append(why, f.Message), append(next, f.Hint)
		}
	}
	return errs.New(errs.Conflict, "kontiki %s cannot be installed now: %s", p.Binary.Version, strings.Join(why, "; ")).WithHint("%s", strings.Join(next, "; "))
}

// onlyNodesDown reports whether the only failed check is that other nodes are down.
func (p *Plan) onlyNodesDown() bool {
	return !slices.ContainsFunc(p.Checks, func(f Check) bool { return f.Result == resultRefused && f.Check != nodesCheck })
}

// next returns the next step of the cluster's upgrade.
func (p *Plan) next() string {
	for _, t := range p.Order {
		if t.Node != p.Node && !t.Updated {
			return "upgrade node " + t.Node
		}
	}
	return "kontiki upgrade"
}
