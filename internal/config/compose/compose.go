// Package compose converts Compose files into Kontiki services.
//
// It uses compose-go to validate, merge and normalize the model, but reads every file itself, because compose-go follows
// paths anywhere on the machine. Load sees only the tree and the variables that it is given, and never the process's
// environment. The table in keys.go decides what happens to each key of the specification.
package compose

import (
	"cmp"
	"io/fs"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// Limits on the input. Load returns an error as soon as one is exceeded.
const (
	maxFileSize  = 1 << 20   // bytes of one compose file
	maxFiles     = 1000      // files and YAML documents read, counting every use
	maxValues    = 100_000   // YAML values after expanding aliases and extends
	maxText      = 8 << 20   // bytes of all values after expanding aliases and variables
	maxDepth     = 32        // nesting of values, and of variable defaults
	maxEntries   = 2048      // entries in one list or mapping; also variables used in one key, and total mounts
	maxMerged    = 1_000_000 // values in the results of all merges
	maxGenerated = 128       // SERVICE_* variables
	maxPorts     = 2048      // ports after expanding ranges
	maxExposed   = 128       // ports of one service that a deployment waits for; further ones are ignored
)

// maxDeclaration is the limit in bytes on the total size of all services, with their secrets encrypted. The services
// are proposed in one command, which is limited to 1 MiB and also holds the project's settings.
const (
	maxDeclaration       = 960 << 10
	maxDeclarationBefore = 216 << 10 // without feature.ManyVariables
)

// MaxSealedFile is the size limit in bytes of an env file, a config or a secret.
const MaxSealedFile = 60 << 10

// Tree is the source that contains the compose files.
type Tree interface {
	// FS must not follow symbolic links out of the tree.
	fs.FS
	// GitIgnored reports whether the tree's .gitignore files exclude a path.
	GitIgnored(name string, dir bool) bool
}

// Options are the inputs of Load besides the tree.
type Options struct {
	fsm.ComposeOptions
	Project string
	// Access holds the project's access rules. TLS passthrough is rejected if there are any.
	Access fsm.Access
	// Variables are the project's variables. They take precedence over the .env file.
	Variables map[string]string
	// Partial is true if Variables may be incomplete, because the cluster may have more. Load then skips settings that
	// depend on an unset variable, so the result can be used only to decide which files to upload.
	Partial bool
	// Promoted is set if the source was uploaded to another project. Its env files and secrets are that project's, and are not read.
	Promoted bool
	// URL is the project's public URL, without a trailing slash.
	URL string
	// Volumes lists the project's existing volumes. A folder that was once converted to a volume remains a volume.
	Volumes []string
	// Live is the shape of the project's live deployment, whose route and ports are kept.
	Live fsm.Shape
	// Level is the cluster's feature level, or 0 for the newest.
	Level fsm.Level
	// UnusedHostnames holds, by service, the hostname setting of each live service that has volumes and runs with a generated
	// host name. It keeps that name, because programs such as RabbitMQ store their data under it.
	UnusedHostnames map[string]string
	// Existing describes a service whose earlier behavior is kept. It may be nil.
	Existing func(service string) Existing
}

// Existing lists the behaviors that a service keeps from its live deployment, or because the cluster has nothing newer.
type Existing struct {
	Service    bool     // it is live, and not a job
	OneShot    bool     // restart: "no" is enough to make it a one-shot service
	Restarts   bool     // it is restarted even if it finishes
	PlainFiles bool     // its mounted files have the modes 0644 and 0755, and are not shared
	Aliases    []string // they may also name other services
}

func (o Options) has(f feature.Feature) bool { return cmp.Or(o.Level, fsm.LevelNewest).Has(f) }

// App is a converted Compose application.
type App struct {
	Files    []string  // the compose files, in merge order, without the ones that they include or extend
	Services []Service // sorted by name
	// EnvFile is the path of the .env file that supplies variables. HasEnvFile reports whether it exists.
	EnvFile    string `json:"-"`
	HasEnvFile bool   `json:"-"`
	// Generated holds new values for SERVICE_* variables. The caller must store them in the project.
	Generated map[string]string
	// SecretFiles holds the content of the files in Inputs.Secret.
	SecretFiles map[string]string
	Notes       []string // how settings were adapted
	Warnings    []string // likely mistakes
	Inputs      Inputs
	// OnlyImages reports that no service builds an image or mounts code from the source. It may be set even if Load fails.
	OnlyImages bool `json:"-"`
	// Withheld lists the ports that are not published only because Options.Live does not have them. Version 0.3.0 publishes them.
	Withheld []int `json:"-"`
	// Incomplete reports that Options.Partial caused settings to be skipped.
	Incomplete bool
	// Referenced holds the names of the variables that the files refer to. It is nil if a service gets all variables.
	Referenced map[string]bool `json:"-"`
	// exposing lists the variables that ports and routes refer to, except those in Options.Variables. It is set with Options.Partial.
	exposing []string
	// idle lists the services that have 0 replicas and are not live.
	idle []string
	// Missing lists the variables that are used without a value or a default, sorted by name. It is set even if Load fails.
	Missing []MissingVariable `json:"-"`
}

// MissingVariable is a variable that a compose file uses, but that is not set.
type MissingVariable struct {
	Name     string
	Required bool // the file rejects a missing value, as in ${NAME:?}
	Secret   bool // the name suggests a password or a key
}

// Service is a service whose variables are not sealed yet. Input, Spec.Env and Spec.Container.Compose.Files are not set.
type Service struct {
	fsm.Service
	Env map[string]string `json:"-"`
}

// Inputs lists the parts of the tree that a node needs to deploy the application.
type Inputs struct {
	Files  []string    // compose files, label files, and mounted files and folders
	Secret []string    // env files, configs and secrets
	Data   []string    // folders that became volumes, and must not be uploaded
	Builds []fsm.Build // only Context and Dockerfile are set
	// Definitions are the compose files and label files among Files.
	Definitions []string
	// Foreign are the env files and secrets in a promoted source. They belong to the other project, and must not be mounted.
	Foreign []string
}

// Load reads and converts a Compose application. Errors have the code Invalid, name the file and line, and never contain the
// value of a variable. The App is returned even with an error, but only its Files, Inputs and Incomplete are then meaningful.
func Load(tree Tree, o Options) (*App, error) {
	app, err := loadApp(tree, o, nil)
	if err == nil || app.Incomplete || len(app.idle) == 0 {
		return app, err
	}
	// Version 0.3.0 does not check the services that have 0 replicas, so omit the invalid ones.
	omit := app.idle
	valid, errWithout := loadApp(tree, o, omit)
	if errWithout != nil {
		return app, err
	}
	for _, name := range app.idle {
		fewer := slices.DeleteFunc(slices.Clone(omit), func(other string) bool { return other == name })
		if more, err := loadApp(tree, o, fewer); err == nil {
			valid, omit = more, fewer
		}
	}
	message, _ := hintOf(err)
	valid.Warnings = append(valid.Warnings, "these services with 0 replicas are not deployed, and cannot be scaled: "+strings.Join(omit, ", ")+". "+message)
	return valid, nil
}

// loadApp is like Load, but omits the given services.
func loadApp(tree Tree, o Options, omit []string) (app *App, err error) {
	l := &loader{tree: tree, Options: o, omit: omit, app: &App{Generated: map[string]string{}, Referenced: map[string]bool{}}, origins: origins{}, used: map[string][]string{},
		unset: map[string]origin{}, required: map[string]origin{}}
	defer func() {
		if recover() != nil { // compose-go can panic on a type assertion even if the input matches its schema
			l.fail(origin{file: cmp.Or(l.reading, "compose")}, "check the file with docker compose config", "a value has an unexpected type")
		}
		if app, err = l.result(); err != nil && l.routeRequired {
			err = &fsm.AmbiguousError{Err: err, Accepts: fsm.ShapeCompose}
		}
	}()
	if project := l.load(); project != nil {
		l.convert(project)
	}
	return nil, nil
}

// Names returns the names of the services. a may be nil.
func (a *App) Names() (names []string) {
	if a == nil {
		return nil
	}
	for _, s := range a.Services {
		names = append(names, s.Name)
	}
	return names
}

// Hosts returns the sorted host names of the application's routes.
func (a *App) Hosts() (hosts []string) {
	for _, s := range a.Services {
		hosts = append(hosts, s.Passthrough.Hosts...)
		for _, r := range s.Routes {
			if r.Host != "" {
				hosts = append(hosts, r.Host)
			}
		}
	}
	return sortedSet(hosts)
}

func sortedSet(values []string) []string {
	slices.Sort(values)
	return slices.Compact(values)
}

// hintOf returns the message and the hint of an error.
func hintOf(err error) (message, hint string) {
	e := errs.From(err)
	return e.Message, e.Hint
}
