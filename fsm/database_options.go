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
	return known && engineOfImage[name] == "" && !d.OneShot && (d.HasVolumes() || d.HasUnmanagedData())
}

// holdsDatabase reports whether a volume of the database d may have its files, as opposed to only dumps or logs.
func (d *Deployment) holdsDatabase(v Volume) bool {
	name, _ := splitImage(d.Source.Image.Reference)
	o, known := dataOptions[name]
	overlaps := func(v Volume) bool {
		dir := path.Clean(d.Spec.Container.option(o.flag, o.standard))
		return strings.HasPrefix(dir+"/", v.Path+"/") || strings.HasPrefix(v.Path+"/", dir+"/")
	}
	// If no mount has the data directory, a configuration file may have changed it.
	return !known || overlaps(v) || !slices.ContainsFunc(d.Spec.Container.storage(), overlaps)
}

// databaseOptionChange is like VolumeChange for a command line that makes a database ignore the data in the volumes and host paths that it keeps.
func databaseOptionChange(live, next *Deployment) string {
	if live.Source.Image == nil {
		return ""
	}
	name, _ := splitImage(live.Source.Image.Reference)
	o, known := dataOptions[name]
	if !known {
		return ""
	}
	before, after := live.Spec.Container, next.Spec.Container
	was, now := path.Clean(before.option(o.flag, o.standard)), path.Clean(after.option(o.flag, o.standard))
	from, to := before.storage(), after.storage()
	// Another volume for the data is an explicit choice, which VolumeChange judges.
	replaced := func(all, others []Volume, dir string) bool {
		return slices.ContainsFunc(all, func(v Volume) bool { return strings.HasPrefix(dir+"/", v.Path+"/") && !slices.Contains(others, v) })
	}
	if !slices.ContainsFunc(from, func(v Volume) bool { return slices.Contains(to, v) }) || replaced(from, to, was) || replaced(to, from, now) {
		return ""
	}
	if was != now {
		return fmt.Sprintf("the database is in %s, but %s would be %s", clip(was), o.flag, clip(now))
	}
	if o == redisData && before.option("--appendonly", "no") == "no" && after.option("--appendonly", "no") == "yes" {
		return "with --appendonly yes, the server ignores its dump file unless CONFIG SET appendonly yes has been run first"
	}
	if o == redisData && before.option("--appendonly", "no") == "yes" && after.option("--appendonly", "no") != "yes" && before.lacksSavePoints() {
		return "without --appendonly yes, the server loads its dump file, which is outdated unless SAVE has just been run"
	}
	return ""
}

// lacksSavePoints reports whether the command line of Redis has --save with an empty value.
func (c Container) lacksSavePoints() bool {
	c.Command = append(slices.Clone(c.Command), "--end")
	return strings.HasPrefix(c.option("--save", ""), "--")
}

// storage returns the names and paths of the container's volumes, writable host paths and driver volumes.
func (c Container) storage() (all []Volume) {
	for _, v := range c.Volumes {
		all = append(all, Volume{Name: v.Name, Path: v.Path})
	}
	for _, m := range c.Options().Mounts {
		if m.holdsData() {
			all = append(all, Volume{Name: string(m.Type) + " " + m.Source, Path: m.Target})
		}
	}
	return all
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
