package compose

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"kontiki/fsm"
)

// ExampleURL is the Options.URL for use without a cluster.
const ExampleURL = "https://project.example.org"

// Details describes the service, one phrase per aspect. It includes no variable's value.
func (s Service) Details() []string {
	c := s.Spec.Container
	details := []string{"build " + s.Spec.Build.Dockerfile}
	if s.Image != nil {
		details[0] = "image " + strings.TrimPrefix(strings.TrimPrefix(s.Image.Reference, "docker.io/"), "library/")
	}
	add := func(label string, values []string) {
		if len(values) > 0 {
			details = append(details, label+" "+strings.Join(values, ", "))
		}
	}
	switch {
	case len(s.Spec.Jobs) > 0:
		details = append(details, describeJob(s.Spec.Jobs[0]))
	case s.OneShot:
		details = append(details, "runs once")
	case s.Spec.Replicas == fsm.ReplicasAll:
		details = append(details, "on every node")
	case s.Spec.Replicas > 1:
		details = append(details, fmt.Sprintf("%d replicas", s.Spec.Replicas))
	}
	var routes, ports, volumes, after []string
	for _, r := range s.Routes {
		port := "the image's port"
		if c.Port != 0 {
			port = "port " + strconv.Itoa(c.Port)
		}
		routes = append(routes, r.Host+"/"+strings.TrimPrefix(r.Path, "/")+" to "+port)
	}
	for _, p := range s.Spec.Network.Ports {
		ports = append(ports, p.String())
	}
	if len(ports) > 8 {
		ports = append(ports[:8], fmt.Sprintf("%d more", len(ports)-8))
	}
	for _, v := range c.Volumes {
		volumes = append(volumes, v.Name)
	}
	for _, d := range s.DependsOn {
		after = append(after, d.Service)
	}
	add("routes", routes)
	add("TLS passthrough to port "+strconv.Itoa(s.Passthrough.Port)+" for", s.Passthrough.Hosts)
	add("publishes", ports)
	add("volumes", sortedSet(volumes))
	add("after", after)
	add("requires host permissions", s.Spec.HostRights())
	if c.Postgres == fsm.PostgresReplicated {
		return append(details, "replicated on three nodes")
	}
	if s.Spec.Exclusive() && !s.OneShot {
		details = append(details, "old container stops before the new one starts")
	}
	return details
}

// projectSettings are the single keys of kontiki.yaml that apply to a Compose application. UnusedSettings also accepts whole sections.
var projectSettings = []string{"domains", "rollback_window", "rollback_on_errors", "drain", "response_timeout", "watch", "build.credential", "build.ssh", "build.no_cache",
	"network.private", "network.shared"}

// UnusedSettings returns a warning if the spec of a Compose application has settings that only apply to a single container.
func UnusedSettings(spec fsm.Spec) []string {
	spec.Edge, spec.Compose, spec.Snapshots, spec.Failover = fsm.Edge{}, fsm.ComposeOptions{}, fsm.SnapshotPolicy{}, fsm.FailoverPolicy{}
	spec.Container.DefaultLimits = fsm.Resources{}
	keys := slices.DeleteFunc(spec.ChangedKeys(fsm.DefaultSpec()), func(key string) bool { return slices.Contains(projectSettings, key) })
	if len(keys) == 0 {
		return nil
	}
	return []string{"these settings have no effect on a Compose application; set them in the compose file instead: " + strings.Join(keys, ", ")}
}
