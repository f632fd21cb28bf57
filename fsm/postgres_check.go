package fsm

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kontiki/errs"
)

const (
	replicationNodes = 3  // the Docker nodes that a replicated service requires
	oldestPostgres   = 15 // the oldest major version that can be supervised
)

// Supervised reports whether the workload runs PostgreSQL under Kontiki's supervisor.
func (d *Deployment) Supervised() bool { return d.Spec.Container.Postgres != "" }

// Replicated reports whether the workload runs the members of a replicated PostgreSQL service.
func (d *Deployment) Replicated() bool { return d.Spec.Container.Postgres == PostgresReplicated }

// serverSetting matches a setting on PostgreSQL's command line, as in "-c name=value" or "--name=value".
var serverSetting = regexp.MustCompile(`(?i)(?:^|\s)(?:-c\s*|--)["']?([a-z_-]+)=["']?([^\s"']*)`)

var portOption = regexp.MustCompile(`(?:^|\s)-p\s*(\d+)`)

// unsupervisableSetting returns the first setting in a command line that the supervisor must control in every mode, or "".
func unsupervisableSetting(command []string) string {
	for _, m := range serverSetting.FindAllStringSubmatch(strings.Join(command, " "), -1) {
		if name, value := parseSetting(m); name == "archive_mode" && !isOff(value) {
			return name + "=" + value
		}
	}
	return ""
}

func parseSetting(match []string) (name, value string) {
	return strings.ReplaceAll(strings.ToLower(match[1]), "-", "_"), strings.ToLower(match[2])
}

func isOff(value string) bool {
	return slices.Contains([]string{"off", "of", "false", "f", "no", "n", "0"}, value)
}

// unreplicableSetting returns the first setting in a command line that defeats replication, or "".
func unreplicableSetting(command []string) string {
	if slices.Contains(command, "-F") {
		return "-F"
	}
	line := portOption.ReplaceAllString(strings.Join(command, " "), " --port=$1")
	for _, m := range serverSetting.FindAllStringSubmatch(line, -1) {
		name, value := parseSetting(m)
		off := isOff(value)
		switch {
		case name == "fsync" && off, name == "synchronous_commit" && (off || value == "local" || value == "remote_write"),
			name == "wal_level" && value == "minimal", name == "synchronous_standby_names", name == "primary_conninfo", name == "port" && value != "5432":
			return name + "=" + value
		}
	}
	return ""
}

// checkPostgres refuses the settings that a supervised service cannot have. all lists the services of its project.
func (s Service) checkPostgres(all []Service) error {
	c := s.Spec.Container
	const remove = "or remove x-kontiki.postgres"
	if c.Postgres == "" {
		return nil
	}
	command := slices.Concat(c.Runtime.Entrypoint, c.Command)
	switch setting := unsupervisableSetting(command); {
	case setting != "":
		return invalid("command", "supervised PostgreSQL cannot run with %s, because Kontiki archives its WAL", clip(setting)).WithHint("remove the setting, %s", remove)
	case s.OneShot:
		return invalid("postgres", "a one-shot service cannot run supervised PostgreSQL").WithHint("remove x-kontiki.postgres")
	case s.Spec.Replicas == ReplicasAll || s.Spec.Replicas > 1:
		return errPostgresScale("the service")
	case c.Overlap:
		return invalid("overlap", "two PostgreSQL servers cannot share a volume").WithHint("remove deploy.update_config.order")
	case len(s.Routes) > 0:
		return invalid("routes", "PostgreSQL cannot receive HTTP requests").WithHint("remove the route; to reach the database from outside, use x-kontiki.publish")
	case c.Options().HostNetwork:
		return invalid("network_mode", "supervised PostgreSQL cannot use the host's network").WithHint("remove network_mode, %s", remove)
	case c.Postgres != PostgresReplicated:
		return nil
	case len(c.NamedVolumes()) > 1 || slices.ContainsFunc(c.Volumes, func(v Volume) bool { return v.ReadOnly }):
		return errOneVolume()
	case len(c.Release) > 0:
		return invalid("pre_start", "replicated PostgreSQL cannot have pre_start commands").WithHint("move them to a one-shot service that connects to the database")
	case len(s.Spec.SharedFiles()) > 0:
		return invalid("volumes", "replicated PostgreSQL cannot share writable files with another service").WithHint("mount the files with :ro")
	}
	if setting := unreplicableSetting(command); setting != "" {
		return invalid("command", "replicated PostgreSQL cannot run with %s", clip(setting)).WithHint("remove the setting, %s", remove)
	}
	for _, m := range c.Options().Mounts {
		if (m.Type == MountHost || m.Type == MountDriver) && !m.ReadOnly {
			return invalid("volumes", "replicated PostgreSQL cannot write to %s, because each member needs its own storage", clip(m.Source)).
				WithHint("use a named volume without a driver, or add :ro")
		}
	}
	for _, other := range all {
		if other.Name != s.Name && other.Spec.SharesVolume(s.Spec) {
			return invalid("volumes", "replicated PostgreSQL cannot share its volume with service %s", other.Name).
				WithHint("let %s connect to the database instead, %s", other.Name, remove)
		}
	}
	return nil
}

func errOneVolume() *errs.Error {
	return invalid("volumes", "replicated PostgreSQL requires exactly one writable volume").
		WithHint("mount one volume at the image's data directory: /var/lib/postgresql/data, or /var/lib/postgresql from version 18")
}

func errPostgresScale(what string) *errs.Error {
	return invalid("replicas", "%s cannot be scaled: it runs supervised PostgreSQL", what).
		WithHint("keep one replica. With x-kontiki.postgres set to replicated, Kontiki runs three members")
}

// checkPostgresImage refuses a supervised workload whose image has just become known.
func (d *Deployment) checkPostgresImage() *errs.Error {
	if d.Replicated() && len(d.Spec.Container.Volumes) != 1 {
		return errOneVolume()
	}
	return nil
}

// CheckPostgresVersion returns an error if a major version is too old to be supervised. An unknown version is accepted.
func CheckPostgresVersion(major string) error {
	if n, err := strconv.ParseFloat(major, 64); err == nil && n < oldestPostgres {
		return invalid("image", "PostgreSQL %s cannot be archived or replicated: version %d or later is required", major, oldestPostgres).
			WithHint("upgrade the database with kontiki db dump and kontiki db import, or remove x-kontiki.postgres")
	}
	return nil
}

// CheckReplicationNodes returns an error if too few nodes can run the members of a replicated service. w may be nil if the
// service's requirements are not known yet.
func (s *State) CheckReplicationNodes(w *Deployment) *errs.Error {
	nodes, byPlatform := 0, map[string]int{}
	for n := range s.Nodes() {
		if n.State != NodeLeaving && n.HasDocker() && (w == nil || n.Runs(w) && w.Scheduling.Unmet(n) == "") {
			byPlatform[n.Platform]++
		}
	}
	unknown := byPlatform[""] // a node that has just joined may not have reported its own yet
	delete(byPlatform, "")
	for _, count := range byPlatform {
		nodes = max(nodes, count)
	}
	nodes += unknown
	if nodes >= replicationNodes {
		return nil
	}
	if len(byPlatform) > 1 {
		return invalid("postgres", "replicated PostgreSQL requires three nodes with the same architecture, but the cluster has at most %d", nodes).
			WithHint("add nodes, or run one server with a WAL archive: omit --replicated, or set x-kontiki.postgres: archived")
	}
	return invalid("postgres", "replicated PostgreSQL requires three nodes with Docker that can run it, but the cluster has %d", nodes).
		WithHint("add nodes, or run one server with a WAL archive: omit --replicated, or set x-kontiki.postgres: archived")
}
