package config

import (
	"strconv"
	"strings"

	"kontiki/fsm"
	"kontiki/internal/base/input"
)

// networkKeys returns the keys below network. Each of them attaches the container to the project network, unless private
// is false.
func networkKeys() []key {
	return []key{
		{name: "private", form: "true or false", doc: "Attach the container to the project's own network instead of the shared bridge. Default: true if another network key is set, or if the cluster setting isolate_projects is on and the project is not already on the shared bridge.",
			set: value(input.Bool, func(p *Project, v bool) { projectNetwork(p).Private = v })},
		{name: "links", form: "list or string", doc: "Projects that the container may connect to, and accept connections from. Each of them must also link to this project.",
			set: texts(func(p *Project, v []string) { projectNetwork(p).Links = v })},
		{name: "aliases", form: "list or string", doc: "Additional DNS names of the container in the project's network.",
			set: texts(func(p *Project, v []string) { projectNetwork(p).Aliases = v })},
		{name: "dns", form: "list or string", doc: "Addresses of the DNS servers for names outside the cluster. Default: the node's.",
			set: texts(func(p *Project, v []string) { projectNetwork(p).DNS = v })},
		{name: "ports", form: "list of port[:container port][/udp]", doc: "TCP or UDP ports that every node listens on and forwards to the container.", set: publishedPorts},
	}
}

func projectNetwork(p *Project) *fsm.Network {
	if p.Spec.Network == nil {
		p.Spec.Network = &fsm.Network{Private: true}
	}
	return p.Spec.Network
}

func publishedPorts(d *decoder, it *item) error {
	all, err := d.all(it)
	if err != nil {
		return err
	}
	n := projectNetwork(d.p)
	for _, text := range all {
		port, err := parsePublishedPort(text)
		if err != nil {
			return err
		}
		n.Ports = append(n.Ports, port)
	}
	return nil
}

// parsePublishedPort reads a port such as 25, 2222:22 or 53/udp.
func parsePublishedPort(s string) (fsm.PublishedPort, error) {
	numbers, protocol, hasProtocol := strings.Cut(s, "/")
	if !hasProtocol {
		protocol = string(fsm.TCP)
	}
	first, second, mapped := strings.Cut(numbers, ":")
	if !mapped {
		second = first
	}
	port, errPort := strconv.Atoi(first)
	target, errTarget := strconv.Atoi(second)
	if errPort != nil || errTarget != nil {
		return fsm.PublishedPort{}, invalid("use a port such as 5432, 2222:22 or 53/udp", "%q is not a port", s)
	}
	return fsm.PublishedPort{Port: port, Target: target, Protocol: fsm.PortProtocol(protocol)}, nil
}
