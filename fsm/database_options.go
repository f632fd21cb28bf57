package fsm

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// dataOption is a server's command-line option that selects its data directory.
type dataOption struct{ flag, standard string }

var (
	mysqlData = dataOption{"--datadir", "/var/lib/mysql"}
	redisData = dataOption{"--dir", "/data"}
	// dataOptions are keyed by image name. PostgreSQL's directory is in a variable, which only a node can decrypt.
	dataOptions = map[string]dataOption{"mysql": mysqlData, "mariadb": mysqlData, "percona": mysqlData, "mongo": {"--dbpath", "/data/db"}, "redis": redisData, "valkey": redisData}
)

// RunsDatabase reports whether the workload runs a database server. Unlike DatabaseEngine, it includes the servers that kontiki db
// does not support.
func (d *Deployment) RunsDatabase() bool {
	if d.DatabaseEngine() != "" || d.Source.Image == nil {
		return d.DatabaseEngine() != ""
	}
	name, _ := splitImage(d.Source.Image.Reference)
	_, known := dataOptions[name]
	return known && engineOfImage[name] == "" && !d.OneShot && d.HasVolumes()
}

// databaseOptionChange is like VolumeChange for a command line that makes a database ignore the data in its unchanged volumes.
func databaseOptionChange(live, next *Deployment) string {
	if live.Source.Image == nil || !live.HasVolumes() || !slices.Equal(live.Spec.Container.Volumes, next.Spec.Container.Volumes) {
		return ""
	}
	name, _ := splitImage(live.Source.Image.Reference)
	o, known := dataOptions[name]
	if !known {
		return ""
	}
	before, after := live.Spec.Container, next.Spec.Container
	if was, now := path.Clean(before.option(o.flag, o.standard)), path.Clean(after.option(o.flag, o.standard)); was != now {
		return fmt.Sprintf("the database is in %s, but %s would be %s", clip(was), o.flag, clip(now))
	}
	if o == redisData && before.option("--appendonly", "no") == "no" && after.option("--appendonly", "no") == "yes" {
		return "with --appendonly yes, the server ignores its dump file unless CONFIG SET appendonly yes has been run first"
	}
	return ""
}

// option returns the last value of a long option in the container's command line, which may be a shell script.
func (c Container) option(flag, standard string) string {
	separator := func(r rune) bool { return strings.ContainsRune(" \t\n=;\"'", r) }
	words := strings.FieldsFunc(strings.Join(slices.Concat(c.Runtime.Entrypoint, c.Command), " "), separator)
	for i := len(words) - 2; i >= 0; i-- {
		if words[i] == flag {
			return words[i+1]
		}
	}
	return standard
}
