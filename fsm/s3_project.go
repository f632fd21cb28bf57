package fsm

import (
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// S3Project returns the name of the project that serves the cluster's own S3 endpoint from its volumes, or "". Storing those volumes
// in the bucket would multiply the data. The project is recognized by a host of its own, or by a port that it publishes on the nodes.
func (s *State) S3Project() string {
	if name := s.S3Owner(); name != "" && !s.ActiveOf(s.Project(name)).Stopped {
		return name
	}
	return ""
}

// S3Owner is like S3Project, but also returns a project that is stopped.
func (s *State) S3Owner() string {
	host, port := s.s3Address()
	var name string
	switch {
	case host == "":
	case port == 0 || s.reservedFor(PublishedPort{Port: port, Protocol: TCP}) != "": // the ingress
		name = s.exactOwner(host) // a wildcard domain may cover a host that is served elsewhere
	case s.isNodeHost(host) || s.exactOwner(host) != "":
		name = s.publisherOf(port)
	}
	if p := s.Project(name); p == nil || len(p.Volumes) == 0 || s.ActiveOf(p) == nil {
		return ""
	}
	return name
}

// s3Address returns the host of the S3 endpoint, or "", and its port, or 0 for the default.
func (s *State) s3Address() (host string, port int) {
	u, err := url.Parse(s.S3Endpoint())
	if err != nil {
		return "", 0
	}
	port, _ = strconv.Atoi(u.Port()) // empty for the default
	return strings.ToLower(u.Hostname()), port
}

func (s *State) isNodeHost(host string) bool {
	if host == "localhost" || net.ParseIP(host).IsLoopback() || slices.Contains(s.Settings().PublicAddresses, host) {
		return true
	}
	return slices.ContainsFunc(collect(s.Nodes()), func(n *Node) bool {
		name, _, _ := net.SplitHostPort(n.ClusterAddr)
		return strings.EqualFold(name, host)
	})
}

// publisherOf returns the project whose live deployment publishes a TCP port, or "".
func (s *State) publisherOf(port int) string {
	for d := range s.DeploymentsIn(StatusActive) {
		if d.publishes() && slices.ContainsFunc(d.Spec.Network.Ports, PublishedPort{Port: port, Protocol: TCP}.collides) {
			return d.Project
		}
	}
	return ""
}
