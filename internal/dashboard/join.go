package dashboard

import (
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/input"
)

// joinRoute is the route that adding a node requires.
const joinRoute = "POST /api/cluster/join-tokens"

// joinPage guides the user through adding a node: describe it, run the commands, and wait for it.
type joinPage struct {
	Node    string // name of the new node
	Address string // its advertised address; "" for the default
	Binary  bool   // Kontiki is not installed from the Debian package
	Since   uint64 // log index when the user opened the form; the new node must have joined after it

	Described bool // the first step is complete
	Problem   *errs.Error
	Server    string // host:port of the node to join through
	Loopback  bool   // Server is not reachable from other machines
	Commands  []string
	Expires   fsm.Time
	Joined    *api.Peer // nil until the node has joined
	Ready     bool      // the node has started and responds
}

// joinPages registers the page for adding a node.
func (s *server) joinPages() {
	s.pages.HandleFunc("GET /join", s.page(func(v *request) (view, error) {
		p, err := v.joinPage(v.URL.Query())
		return p.view(), err
	}))
	s.handleForm("POST /join", createJoinToken)
}

func (p joinPage) view() view { return view{name: "join", title: "Add node", data: p} }

func (v *request) joinPage(form url.Values) (joinPage, error) {
	if lacks := v.layout.Lacks(joinRoute, ""); lacks != "" {
		return joinPage{}, errs.New(errs.Forbidden, "you need the %s role to add a node", lacks).WithHint("ask an admin for access")
	}
	nodes := v.layout.health.Nodes
	p := joinPage{Node: input.Trim(form.Get("node")), Address: input.Trim(form.Get("address")), Binary: form.Get("install") == "binary", Since: v.api.latest}
	if !form.Has("node") {
		p.Node = nextNodeName(nodes)
		return p, nil
	}
	if since, err := strconv.ParseUint(form.Get("since"), 10, 64); err == nil {
		p.Since = since
	}
	for i, n := range nodes {
		if n.ID == p.Node {
			p.Joined, p.Ready = &nodes[i], n.Reachable && n.Shown() == fsm.NodeReady
		} else if p.Server == "" || n.ID == v.api.node {
			p.Server = n.APIAddr
		}
	}
	host, _, _ := net.SplitHostPort(p.Server) // the address was validated when its node joined
	ip, _ := netip.ParseAddr(host)
	p.Loopback = ip.IsLoopback() || host == "localhost"
	p.Problem = p.check()
	p.Described = p.Problem == nil
	return p, nil
}

// check validates the description of the new node.
func (p joinPage) check() *errs.Error {
	if err := fsm.CheckName("node", p.Node); err != nil {
		return errs.From(err)
	}
	if p.Joined != nil && p.Joined.CreateIndex <= p.Since {
		return errs.New(errs.Exists, "node %q already exists", p.Node).WithHint("choose another name")
	}
	if _, err := netip.ParseAddr(p.Address); err != nil && strings.Trim(strings.ToLower(p.Address), "abcdefghijklmnopqrstuvwxyz0123456789.-") != "" {
		return errs.New(errs.Invalid, "invalid address %q", errs.Clip(p.Address)).WithHint("enter an IP address or a host name, without a port")
	}
	return nil
}

// nextNodeName suggests a name of the form n4 that follows the names in use.
func nextNodeName(nodes []api.Peer) string {
	numbers := []int{len(nodes)}
	for _, n := range nodes {
		if number, err := strconv.Atoi(strings.TrimPrefix(n.ID, "n")); err == nil {
			numbers = append(numbers, number)
		}
	}
	return "n" + strconv.Itoa(slices.Max(numbers)+1)
}

// createJoinToken creates a join token and shows the commands that use it.
func createJoinToken(v *request) (string, error) {
	if _, err := v.loadLayout(); err != nil {
		return "", err
	}
	p, err := v.joinPage(v.PostForm)
	if err != nil {
		return "", err
	}
	if p.Problem != nil {
		return "", p.Problem
	}
	created, err := v.api.CreateJoinToken(v.Context(), 0)
	if err != nil {
		return "", err
	}
	p.Commands, p.Expires = p.commands(created.Token), created.ExpiresAt
	page := p.view()
	v.result = &page
	return "", nil
}

// commands returns the commands to run on the new machine. The token is piped from a shell builtin, so that it does not
// appear in the process list.
func (p joinPage) commands(token string) []string {
	flags, start := "--node "+p.Node, "sudo systemctl start kontiki"
	if p.Address != "" {
		flags += " --advertise " + shellQuote(p.Address)
	}
	if p.Binary {
		flags, start = "--data /var/lib/kontiki "+flags, "sudo kontiki server --data /var/lib/kontiki"
	}
	return []string{"echo " + shellQuote(token) + " | sudo kontiki join " + flags + " --token-file - " + shellQuote("https://"+p.Server), start}
}
