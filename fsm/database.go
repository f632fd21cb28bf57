package fsm

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
)

// DatabaseEngine is a kind of database server.
type DatabaseEngine string

// The database engines.
const (
	EnginePostgres DatabaseEngine = "postgres"
	EngineMariaDB  DatabaseEngine = "mariadb"
	EngineRedis    DatabaseEngine = "redis" // also Valkey
)

// PostgresMode says how Kontiki supervises a PostgreSQL container. The zero value is an unmodified container.
type PostgresMode string

// The modes of a supervised PostgreSQL service.
const (
	PostgresArchived   PostgresMode = "archived"   // one server with a WAL archive
	PostgresReplicated PostgresMode = "replicated" // three members, also with a WAL archive
)

// The variables of a supervised PostgreSQL container that name the application's role, its password and its database.
const (
	DatabaseUserVariable     = "KONTIKI_DATABASE_USER"
	DatabasePasswordVariable = "KONTIKI_DATABASE_PASSWORD"
	DatabaseNameVariable     = "KONTIKI_DATABASE_NAME"
)

var engineOfImage = map[string]DatabaseEngine{
	"postgres": EnginePostgres, "postgis": EnginePostgres, "pgvector": EnginePostgres, "timescaledb": EnginePostgres, "pgautoupgrade": EnginePostgres,
	"mariadb": EngineMariaDB,
	"redis":   EngineRedis, "valkey": EngineRedis,
}

// EngineOfImage returns the engine that an image reference names, in any registry, or "".
func EngineOfImage(reference string) DatabaseEngine {
	name, _ := splitImage(reference)
	return engineOfImage[name]
}

// splitImage returns the last element of an image's repository, and its tag.
func splitImage(reference string) (name, tag string) {
	reference, _, _ = strings.Cut(reference, "@")
	name, tag, _ = strings.Cut(path.Base(reference), ":")
	return name, tag
}

// Port returns the TCP port on which the engine listens by default.
func (e DatabaseEngine) Port() int {
	return map[DatabaseEngine]int{EnginePostgres: 5432, EngineMariaDB: 3306, EngineRedis: 6379}[e]
}

// MetadataDatabaseWarning is the key in Deployment.PhaseMetadata that says which change has no effect on an existing database.
const MetadataDatabaseWarning = "database_warning"

// MetadataConversion is the key in Deployment.PhaseMetadata that is set before an image that may convert a database's files starts.
// It says what to do if the deployment does not go live.
const MetadataConversion = "conversion_warning"

// DatabaseEngine returns the database server that a workload runs, or "".
func (d *Deployment) DatabaseEngine() DatabaseEngine {
	switch {
	case d.Attached != "":
		return d.Attached
	case d.Spec.Container.Postgres != "":
		return EnginePostgres
	case d.Source.Image == nil || d.OneShot:
		return ""
	}
	return d.Spec.Container.DatabaseEngine(d.Source.Image)
}

// serverCommand matches a command line or script that starts a database server. An argument, as in psql -h postgres, does not match.
var serverCommand = regexp.MustCompile(`^-|^\S+\.conf(\s|$)|(^|[;&|\n]|\s-[a-z]*c|\bexec|entrypoint\.sh)\s*(\S*/)?(postgres|(mariadbd|mysqld)([_-]safe)?|(redis|valkey)-server)([\s;]|$)`)

var dataDirectories = map[DatabaseEngine]string{EnginePostgres: "/var/lib/postgresql", EngineMariaDB: "/var/lib/mysql", EngineRedis: "/data"}

// DatabaseEngine returns the database server that the container runs with an image, which may be nil. It returns "" for a container
// that uses only the image's client programs: its command starts no server, and it declares no volume for a server's data.
func (c Container) DatabaseEngine(image *Image) DatabaseEngine {
	if image == nil {
		return ""
	}
	engine := EngineOfImage(image.Reference)
	entrypoint, command := strings.Join(c.Runtime.Entrypoint, " "), strings.Join(c.Command, " ")
	holdsData := func(v Volume) bool { return !v.ReadOnly && strings.HasPrefix(v.Path+"/", dataDirectories[engine]+"/") }
	if entrypoint != "" && !strings.HasSuffix(entrypoint, "docker-entrypoint.sh") {
		command = entrypoint + " " + command + "\n" + command // the command is an argument, or what a wrapper runs
	}
	if engine == "" || command == "" || serverCommand.MatchString(command) || slices.ContainsFunc(c.NamedVolumes(), holdsData) {
		return engine
	}
	return ""
}

// DataVolumes returns the names of the volumes that may have the data of the deployment's database server: those at its default data
// directory, or else all writable ones.
func (d *Deployment) DataVolumes() []string {
	var usual, writable []string
	for _, v := range d.Spec.Container.Volumes {
		if v.ReadOnly || d.DatabaseEngine() == "" {
			continue
		}
		if writable = append(writable, v.Name); strings.HasPrefix(v.Path+"/", dataDirectories[d.DatabaseEngine()]+"/") {
			usual = append(usual, v.Name)
		}
	}
	if len(usual) > 0 {
		return usual
	}
	return writable
}

// Database is a live service that runs a database server.
type Database struct {
	Service  string // "" if the database is the project's single container
	Engine   DatabaseEngine
	Attached bool        // added by kontiki db add, not declared by the project's source
	Workload *Deployment // runs the service's first replica
}

// Mode returns how the database is supervised.
func (d Database) Mode() PostgresMode { return d.Workload.Spec.Container.Postgres }

// Databases returns the databases of the project's live deployment, including stopped ones, sorted by service.
func (s *State) Databases(p *Project) (out []Database) {
	for _, w := range s.ActiveWorkloads(p) {
		if engine := w.DatabaseEngine(); engine != "" && w.Replica == 0 {
			out = append(out, Database{Service: w.Service, Engine: engine, Attached: w.Attached != "", Workload: w})
		}
	}
	return out
}

// Database returns the project's database with the service name. If service is "", it returns the only database. If engines
// are given, the database must have one of them, and others do not count when service is "".
func (s *State) Database(p *Project, service string, engines ...DatabaseEngine) (Database, error) {
	var names []string
	var found []Database
	for _, d := range s.Databases(p) {
		suits := len(engines) == 0 || slices.Contains(engines, d.Engine)
		switch {
		case service != "" && d.Service == service && !suits:
			return Database{}, invalid("service", "service %s runs %s, and this operation requires %s", service, d.Engine, engines[0]).
				WithHint("list the project's databases: kontiki db list %s", p.Name)
		case !suits:
			continue
		case service == "" || d.Service == service:
			found = append(found, d)
		}
		names = append(names, d.Service)
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return Database{}, invalid("service", "a service name is required, because project %q has several databases", p.Name).
			WithHint("specify one of: %s", strings.Join(names, ", "))
	case len(names) > 0:
		return Database{}, errs.New(errs.NotFound, "project %q has no database %q", p.Name, clip(service)).WithField("service").
			WithHint("list the project's databases: kontiki db list %s", p.Name)
	}
	engine, err := EnginePostgres, errs.New(errs.NotFound, "project %q has no database", p.Name)
	if len(engines) > 0 {
		engine, err = engines[0], errs.New(errs.NotFound, "project %q has no %s database", p.Name, engines[0])
	}
	for _, r := range p.Volumes {
		switch w := s.restoredWriter(p, r); {
		case w.Engine == "" || len(engines) > 0 && !slices.Contains(engines, w.Engine):
		case w.AddCommand(p.Name, r.Name) != "":
			return Database{}, err.WithHint("start the restored one: %s", w.AddCommand(p.Name, r.Name))
		case s.skippedBase(p, r) != nil:
			return Database{}, err.WithHint("%s", DatabaseFirst(p.Name))
		default:
			return Database{}, err.WithHint("deploy the service that uses the restored volume %s; see kontiki volume list %s", r.Name, p.Name)
		}
	}
	if others := s.Databases(p); len(others) > 0 {
		return Database{}, err.WithHint("this operation does not support %s; to copy or restore its data, use kontiki db dump or kontiki volume restore", others[0].Engine)
	}
	return Database{}, err.WithHint("add one: kontiki db add %s %s", p.Name, engine)
}

func (s Spec) validatePostgres() error {
	if mode := s.Container.Postgres; mode != "" && mode != PostgresArchived && mode != PostgresReplicated {
		return invalid("postgres", "unknown PostgreSQL mode %q", clip(string(mode))).WithHint("use archived or replicated")
	}
	return nil
}
