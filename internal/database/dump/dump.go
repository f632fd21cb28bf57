// Package dump opens shells in, dumps and imports into the database of a running container. It uses the image's own client
// programs, through the shell scripts in the folder scripts. They take the credentials from the container's variables, and never
// pass them as arguments.
//
// An import loads the dump beside the live data, and switches only once all of it has loaded.
package dump

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/engine"
)

// Server is a database server in a running container. Callers must not run two imports into one server at once.
type Server struct {
	Engine fsm.DatabaseEngine
	// Database selects one of the server's databases; "" for the one that the container's variables name.
	Database string
	// Command is the container's command, in which Redis may have its password and port.
	Command []string
	// Start starts a command in the container.
	Start func(context.Context, api.ExecCommand) (engine.Process, error)
	// Log receives warnings and progress, in lines.
	Log io.Writer
	// CheckProtect, if set, returns an error if Import could not protect the data in one of the server's directories. It is called before the
	// dump is read.
	CheckProtect func(directory string) error
	// LockSwitch, if set, keeps snapshots from capturing a switch that is half done, until release is called.
	LockSwitch func(context.Context) (release func(), err error)
	// LowDisk, if set, returns a node that replicates the server and has only its disk's reserve left, or "".
	LowDisk func(context.Context) string
}

// Executor starts commands in containers.
type Executor interface {
	StartExec(ctx context.Context, d *fsm.Deployment, c api.ExecCommand) (engine.Process, error)
}

// ServerOf returns the server in a workload's container on this node. unseal decrypts the workload's variables.
func ServerOf(ctx context.Context, w *fsm.Deployment, e Executor, log io.Writer, unseal func(context.Context, map[string]fsm.Sealed) (map[string]string, error)) (Server, error) {
	s := Server{Engine: w.DatabaseEngine(), Command: slices.Concat(w.Spec.Container.Runtime.Entrypoint, w.Spec.Container.Command), Log: log,
		Start: func(ctx context.Context, c api.ExecCommand) (engine.Process, error) { return e.StartExec(ctx, w, c) }}
	if s.Engine == fsm.EngineRedis && len(w.Spec.Env) > 0 { // the command may refer to a sealed password
		env, err := unseal(ctx, w.Spec.Env)
		if err != nil {
			return s, err
		}
		for i, word := range s.Command {
			s.Command[i] = fsm.ExpandPrivate(word, env)
		}
		s.Command = append(s.Command, strings.Fields(env["VALKEY_EXTRA_FLAGS"])...) // as the image's entrypoint does
	}
	return s, nil
}

// The databases that exist during an import. One that a killed import leaves behind is removed by the next, unless
// it may hold the only copy of the previous data.
const (
	stagingDatabase  = "kontiki_import"
	replacedDatabase = "kontiki_replaced"
)

// Check returns an error if the server's Database cannot be used.
func (s Server) Check() error {
	switch {
	case s.Database != "" && s.Engine == fsm.EngineRedis:
		return errs.New(errs.Invalid, "Redis has no named databases").WithField("database").WithHint("remove --database")
	case strings.ContainsAny(s.Database, "\x00\n") || strings.HasPrefix(s.Database, "-") || slices.Contains([]string{stagingDatabase, replacedDatabase,
		"template0", "template1", "mysql", "sys", "information_schema", "performance_schema"}, s.Database):
		return errs.New(errs.Invalid, "cannot use the database %q", errs.Clip(s.Database)).WithField("database").WithHint("specify the application's database")
	}
	return nil
}

// Shell returns c with the database's interactive client as its program. c.Args are passed to the client.
func (s Server) Shell(c api.ExecCommand) api.ExecCommand {
	shell := s.command(step{name: "shell", args: c.Args, env: c.Env})
	c.Args, c.Env = shell.Args, shell.Env
	return c
}

// Dump writes a consistent dump of the database. If it returns an error, what it has written is incomplete.
func (s Server) Dump(ctx context.Context, w io.Writer) error {
	// Docker can discard the end of a slowly read output and still report success, which the marker reveals.
	const marker = "kontiki: end of the dump"
	var held []byte
	err := s.run(ctx, step{name: "dump_until", what: "dump the database", args: []string{marker}, output: iofunc.Writer(func(b []byte) (n int, err error) {
		held = append(held, b...)
		if ready := len(held) - len(marker); ready > 0 {
			_, err = w.Write(held[:ready])
			held = slices.Delete(held, 0, ready)
		}
		return len(b), err
	})})
	if err == nil && string(held) != marker {
		return errs.New(errs.Conflict, "failed to dump the database: Docker discarded the end of the dump, because it was read too slowly").
			WithHint("dump it again, to a file or over a faster connection")
	}
	return err
}

// importer is the part of an import that depends on the engine.
type importer interface {
	// accepts reports whether the engine can load a format.
	accepts(format) bool
	// inspect describes the live data.
	inspect(context.Context) (contents, error)
	// load stores the dump beside the live data.
	load(context.Context, *file) (contents, error)
	// activate replaces the live data with what was loaded. It does so with one command, which finishes even if the node dies.
	activate(context.Context) error
}

// contents summarizes a database.
type contents struct {
	count int64 // of tables, or keys in Redis
	empty bool  // it has no other objects either
}

// finishTimeout limits the steps that continue after an import is canceled.
const finishTimeout = 30 * time.Minute

// outlast returns a context that ends finishTimeout after ctx does.
func outlast(ctx context.Context) (context.Context, context.CancelFunc) {
	later, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		_ = backoff.For(later, finishTimeout) // either way, the time is up
		cancel()
	})
	return later, func() { stop(); cancel() }
}

// Import replaces the database with a dump. Unless replace is set, it returns errs.Conflict for the field "replace" if the
// database has data. It calls open, which returns the dump, only after that check, and calls protect right before it replaces data.
func (s Server) Import(ctx context.Context, replace bool, open func() (io.Reader, error), protect func(context.Context) error) (out api.DatabaseImport, err error) {
	im := map[fsm.DatabaseEngine]importer{fsm.EnginePostgres: postgres{s}, fsm.EngineMariaDB: mariadb{s}, fsm.EngineRedis: redis{s}}[s.Engine]
	check := func() (contents, error) {
		live, err := im.inspect(ctx)
		if err == nil && !live.empty && !replace {
			err = errs.New(errs.Conflict, "the database has data (%s)", api.CountContents(s.Engine, live.count)).WithField("replace").WithHint("confirm that the import replaces it")
		}
		return live, err
	}
	before, err := check()
	if err == nil && !before.empty && s.CheckProtect != nil {
		err = s.checkProtect(ctx)
	}
	if err != nil {
		return out, err
	}
	r, err := open()
	if err != nil {
		return out, err
	}
	f, err := openFile(r)
	if err != nil {
		return out, err
	}
	defer f.close()
	if !im.accepts(f.format) {
		return out, f.format.refusal(s.Engine)
	}

	defer s.cleanUp(ctx)
	if err := fault.Point("database.import.load.before"); err != nil {
		return out, err
	}
	loaded, err := s.loadWithinReserve(ctx, im, f)
	if err = cmp.Or(err, fault.Point("database.import.load.after")); err != nil {
		return out, unchanged(err)
	}
	live, err := check() // again, because the application may have started to write
	if err == nil && live.empty && loaded.empty {
		s.warn("the dump is empty; check that it was taken from the right database")
	}
	if err == nil && !live.empty {
		if loaded.empty {
			return out, errs.New(errs.InvalidArchive, "the dump is empty, so the database's data was not replaced").WithHint("check that the dump was taken from the right database")
		}
		if s.CheckProtect != nil && before.empty {
			err = s.checkProtect(ctx)
		}
		if s.CheckProtect != nil && err == nil {
			err = s.run(ctx, step{name: "flush", what: "write the current data to disk"})
		}
		if err == nil {
			err = protect(ctx)
		}
	}
	if err == nil && s.LockSwitch != nil {
		var release func()
		if release, err = s.LockSwitch(ctx); err == nil {
			defer release()
			if live.empty { // no snapshot protects what was written while a backup held the lock
				if live, err = im.inspect(ctx); err == nil && !live.empty {
					err = errs.New(errs.Conflict, "the database received data during the import").WithHint("stop the services that write to it, and import again")
				}
			}
		}
	}
	if err = cmp.Or(err, ctx.Err(), fault.Point("database.import.switch.before")); err != nil {
		return out, unchanged(err)
	}
	finish, cancel := outlast(ctx)
	defer cancel()
	if err := im.activate(finish); err != nil {
		return out, err
	}
	return api.DatabaseImport{Engine: s.Engine, Format: f.String(), Count: loaded.count}, fault.Point("database.import.switch.after")
}

func (s Server) checkProtect(ctx context.Context) error {
	directories, err := s.query(ctx, step{name: "storage", what: "find the data directory"})
	for directory := range strings.SplitSeq(strings.TrimSpace(directories), "\n") {
		if err == nil {
			err = s.CheckProtect(directory)
		}
	}
	return err
}

// cleanUp removes the loaded data after a failure, or the replaced data after a success.
func (s Server) cleanUp(ctx context.Context) {
	ctx, cancel := outlast(ctx)
	defer cancel()
	if err := s.run(ctx, step{name: "clean", what: "remove the import's temporary data"}); err != nil {
		s.warn("%v", err)
	}
}

// unchanged adds to an error that the live data is still in use.
func unchanged(err error) error {
	e := *errs.From(err)
	return e.WithHint("the database is unchanged; %s", cmp.Or(e.Hint, "try again when the cause is resolved"))
}
