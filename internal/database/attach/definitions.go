// Package attach defines the services that kontiki db add creates.
package attach

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

// Options describes a database. Every field but Engine has a default.
type Options struct {
	Engine     fsm.DatabaseEngine
	Service    string
	Variable   string
	Image      string
	Replicated bool
	// Path is where an existing database mounts its volume. For a new one, it depends on the image's tag.
	Path string
}

// Definition is a database's service with new passwords.
type Definition struct {
	Options
	Spec fsm.Spec          // without variables
	Env  map[string]string // the server's variables, and the URL in Variable
}

// owner is the name of the application's user and of its database.
const owner = "app"

// The tags name a Debian or Ubuntu release, because a different C library would change PostgreSQL's collations.
var engines = map[fsm.DatabaseEngine]struct {
	service, variable, image string
	define                   func(d *Definition, password string) (url string)
}{
	fsm.EnginePostgres: {"db", "DATABASE_URL", "postgres:17-bookworm", (*Definition).postgres},
	fsm.EngineMariaDB:  {"db", "DATABASE_URL", "mariadb:11.4-noble", (*Definition).mariaDB},
	fsm.EngineRedis:    {"redis", "REDIS_URL", "redis:7.4-bookworm", (*Definition).redis},
}

// Define returns the definition of a new database.
func Define(o Options) (Definition, error) {
	engine, known := engines[o.Engine]
	switch {
	case !known:
		return Definition{}, errs.New(errs.Invalid, "unknown database engine %q", errs.Clip(string(o.Engine))).WithField("engine").WithHint("use postgres, mariadb or redis")
	case o.Replicated && o.Engine != fsm.EnginePostgres:
		return Definition{}, errs.New(errs.Invalid, "only PostgreSQL can be replicated").WithField("replicated").WithHint("omit the setting; snapshots protect the data of %s", o.Engine)
	}
	o.Service, o.Variable, o.Image = cmp.Or(o.Service, engine.service), cmp.Or(o.Variable, engine.variable), cmp.Or(o.Image, engine.image)
	if err := cmp.Or(fsm.CheckDatabaseName(o.Service), fsm.CheckEnvName("variable", o.Variable)); err != nil {
		return Definition{}, err
	}
	d := Definition{Options: o, Spec: fsm.Spec{Replicas: 1, Network: fsm.Network{Private: true},
		Health:    fsm.Health{Type: fsm.HealthCommand, Interval: 10_000, Timeout: 10_000, Retries: 3, StartPeriod: 300_000},
		Container: fsm.Container{StopGrace: 60_000, ImageVolumes: fsm.ImageVolumesFresh, Compose: &fsm.Compose{Worker: true, NoNewPrivileges: true}}}}
	url := engine.define(&d, newPassword())
	if _, used := d.Env[o.Variable]; used || strings.HasPrefix(o.Variable, "KONTIKI_") || o.Variable == "PORT" || o.Variable == "PATH" {
		return Definition{}, errs.New(errs.Invalid, "the variable %s is reserved", o.Variable).WithField("variable").WithHint("use a name such as %s", engine.variable)
	}
	d.Env[o.Variable] = url
	return d, nil
}

// Reusing returns the options for a database that reuses its volume in the project p, which may be nil: with the path, and by default
// the image, of the database that wrote the data. They are unchanged if fsm.DatabaseAdd would refuse the volume with any image.
func (o Options) Reusing(p *fsm.Project) (Options, error) {
	if p == nil {
		return o, nil
	}
	volume := volumeOf(cmp.Or(o.Service, engines[o.Engine].service))
	i := slices.IndexFunc(p.Volumes, func(r fsm.VolumeRecord) bool { return r.Name == volume })
	switch w := p.VolumeWriters[volume]; {
	case i < 0:
	case p.AwaitsRecovery(p.Volumes[i]): // its image is not recorded until then
		return o, errs.New(errs.Conflict, "volume %s has not been restored yet", volume).WithHint("try again when it has been; for the progress and any error, run: kontiki volume list %s", p.Name)
	case w.Engine == "" && o.Image == "":
		return o, errs.New(errs.Invalid, "the image that wrote volume %s is unknown", volume).WithField("image").WithHint("specify that image with --image")
	case w.Engine == o.Engine && !w.Declared:
		o.Image, o.Path = cmp.Or(o.Image, w.Image), p.Volumes[i].Path
		o.Variable = cmp.Or(o.Variable, w.Variable)
	}
	return o, nil
}

func volumeOf(service string) string { return service + "-data" }

// Copy returns the definition of an empty database like the attached one that w runs.
func Copy(w *fsm.Deployment) (Definition, error) {
	return Define(Options{Engine: w.Attached, Service: w.Service, Variable: w.Variable(), Image: w.Source.Image.Reference, Path: w.Spec.Container.Volumes[0].Path})
}

// newPassword returns 130 random bits, as text that needs no quoting in a URL, SQL or a configuration file.
func newPassword() string { return strings.ToLower(rand.Text()) }

func (d *Definition) address() string { return d.Service + ":" + strconv.Itoa(d.Engine.Port()) }

func (d *Definition) storeIn(path string) {
	d.Spec.Container.Volumes = []fsm.Volume{{Name: volumeOf(d.Service), Path: path}}
}

// mountFile mounts a file with secret content, which then appears in no process argument.
func (d *Definition) mountFile(name, content string) (path string) {
	path, variable := "/etc/kontiki/"+name, fsm.PrivateVariable(name)
	d.Env[variable] = content
	d.Spec.Container.Compose.Mounts = []fsm.Mount{{Type: fsm.MountVariable, Source: variable, Target: path, ReadOnly: true}}
	return path
}

// postgresHome is the volume of the official images from PostgreSQL 18 on.
const postgresHome = "/var/lib/postgresql"

// postgres leaves it to the supervisor to create the owner, to apply the passwords on every start, and to report the health.
func (d *Definition) postgres(password string) string {
	d.Env = map[string]string{"POSTGRES_PASSWORD": newPassword(),
		fsm.DatabaseUserVariable: owner, fsm.DatabasePasswordVariable: password, fsm.DatabaseNameVariable: owner}
	if d.Path == postgresHome || d.Path == "" && fsm.PostgresMajorOfTag(d.Image) >= "18" {
		d.storeIn(postgresHome)
	} else { // PGDATA keeps the data in the volume, even if the tag does not tell the version
		d.Env["PGDATA"] = postgresHome + "/data"
		d.storeIn(d.Env["PGDATA"])
	}
	c := &d.Spec.Container
	if c.Postgres, c.Runtime.ShmSize = fsm.PostgresArchived, 1<<30; d.Replicated {
		c.Postgres = fsm.PostgresReplicated
	}
	d.Spec.Health.Type = ""
	return fmt.Sprintf("postgresql://%s:%s@%s/%[1]s?sslmode=disable", owner, password, d.address())
}

// mariaDB lets the image's entrypoint initialize an empty volume. On existing data, which may come from a snapshot or the trash, a
// file applies the passwords again. An interrupted initialization leaves root accounts for loopback without one.
func (d *Definition) mariaDB(password string) string {
	// The plugin simple_password_check requires each class of characters, and the server would start without applying other passwords.
	const classes = "-Aa1"
	root, password := newPassword()+classes, password+classes
	d.Env = map[string]string{"MARIADB_ROOT_PASSWORD": root, "MARIADB_USER": owner, "MARIADB_PASSWORD": password, "MARIADB_DATABASE": owner}
	d.storeIn("/var/lib/mysql")
	file := d.mountFile("init.sql", fmt.Sprintf(`ALTER USER IF EXISTS 'root'@'localhost' IDENTIFIED BY '%[3]s';
ALTER USER IF EXISTS 'root'@'127.0.0.1' IDENTIFIED BY '%[3]s';
ALTER USER IF EXISTS 'root'@'::1' IDENTIFIED BY '%[3]s';
ALTER USER IF EXISTS 'root'@'%%' IDENTIFIED BY '%[3]s';
CREATE DATABASE IF NOT EXISTS %[1]s;
CREATE USER IF NOT EXISTS '%[1]s'@'%%' IDENTIFIED BY '%[2]s';
ALTER USER '%[1]s'@'%%' IDENTIFIED BY '%[2]s';
GRANT ALL ON %[1]s.* TO '%[1]s'@'%%';
`, owner, password, root))
	d.Spec.Container.Command = []string{"sh", "-c", `[ -d /var/lib/mysql/mysql ] && set -- --init-file=` + file + `; exec docker-entrypoint.sh mariadbd "$@"`}
	// The image's check needs an account that an interrupted initialization, or imported data, lacks. A server with too many
	// connections (error 1040) works, and must not be restarted.
	d.Spec.Health.Command = []string{"sh", "-c", `healthcheck.sh --connect --innodb_initialized || ` +
		`e=$(MYSQL_PWD=$MARIADB_PASSWORD mariadb --skip-ssl -h127.0.0.1 -u` + owner + ` -e 'DO 0' 2>&1) || { echo "$e"; case $e in *'Too many connections'*) ;; *) exit 1 ;; esac; }`}
	return fmt.Sprintf("mysql://%s:%s@%s/%[1]s", owner, password, d.address())
}

func (d *Definition) redis(password string) string {
	d.Env = map[string]string{"REDIS_PASSWORD": password}
	d.storeIn("/data")
	// Given only a configuration file, the entrypoints of Redis and Valkey each start their own server as an unprivileged user.
	file := d.mountFile("redis.conf", "requirepass "+password+"\nappendonly yes\ndir /data\n")
	// The server would ignore and overwrite the dump of imported data. A dump is also a valid append-only file. The entrypoint of Redis 8
	// does not change the owner of a directory that has such a file, or any other that it does not expect.
	d.Spec.Container.Command = []string{"sh", "-c", `cd /data && { chown -hR redis . 2>/dev/null; ` +
		`[ ! -s dump.rdb ] || [ -e appendonlydir ] || [ -e appendonly.aof ] || mv dump.rdb appendonly.aof; } && exec docker-entrypoint.sh ` + file}
	// redis-cli also exits with 0 while the server is loading its data. After CONFIG SET appendonly no, the next start would load an outdated file.
	// A restart would not help a server that has no free connection, cannot write its files, or is copying another with REPLICAOF.
	d.Spec.Health.Command = []string{"sh", "-c", `export REDISCLI_AUTH="$REDIS_PASSWORD"; case $(redis-cli -h 127.0.0.1 ping 2>&1) in ` +
		`*PONG) redis-cli -h 127.0.0.1 config set appendonly yes >/dev/null || true ;; *'max number of clients'* | *MISCONF*) ;; ` +
		`*LOADING*) redis-cli -h 127.0.0.1 info replication | grep -q role:slave ;; *) exit 1 ;; esac`}
	return fmt.Sprintf("redis://default:%s@%s", password, d.address())
}
