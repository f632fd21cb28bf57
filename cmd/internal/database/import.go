package database

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/iofunc"
)

type importCmd struct {
	selection
	app *cli.App
}

func newImport(a *cli.App) *cobra.Command {
	i := &importCmd{app: a}
	c := &cobra.Command{
		Use: "import <project> [service] <file>", Short: "Replace a database's data with a dump", Args: cobra.RangeArgs(2, 3),
		Long: `Loads a dump beside the current data, and switches to it once all of it has loaded. If the database has data, the command asks first,
and takes a snapshot before the switch. That snapshot may pause the project's services with volumes on the node, for up to five minutes.
MariaDB is read-only during the switch. Clients must reconnect. The command then waits for a copy of the imported data, and warns if
there is none. It does not wait with --no-snapshot, or if the project has no snapshot schedule.

After an error or an interruption before the switch, the current data stays in use. A switch that has started finishes even if you
interrupt the command, so check the data before you retry.

The format is detected: any file from pg_dump, including Heroku's backups; SQL from mariadb-dump or mysqldump; or an RDB file for Redis.
It may be compressed with gzip, bzip2, xz or zstd. Owners and grants are dropped. To read standard input, use "-".`,
		Example: `  kontiki db import shop latest.dump
  kontiki db import shop cache dump.rdb
  pg_dump shop | kontiki db import shop db - --yes`,
		RunE: a.WithClient(i.run),
	}
	cli.AddYesFlag(c, &i.options.Replace)
	c.Flags().BoolVar(&i.options.NoSnapshot, "no-snapshot", false, "replace existing data permanently, without a snapshot")
	i.addFlags(c)
	return c
}

func (i *importCmd) run(ctx context.Context, c *client.Client, args []string) error {
	file, dump := args[len(args)-1], i.app.In
	i.target.Project, i.target.Service = target(args[:len(args)-1])
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return cli.Usage("specify a dump, or - for standard input", "cannot read the dump: %w", err)
		}
		defer f.Close()
		if info, err := f.Stat(); err == nil && info.IsDir() {
			return cli.Usage("convert a directory-format dump: pg_restore --file dump.sql "+file, "%s is a directory", file)
		}
		dump = f
	}
	input := &startNotice{Reader: dump, app: i.app}
	var saved string // the notice of the snapshot
	log := iofunc.Writer(func(b []byte) (int, error) {
		if line := strings.TrimSpace(string(b)); strings.HasPrefix(line, api.ImportSnapshotNotice) {
			saved = line
		}
		return notices(i.app).Write(b)
	})
	result, err := c.ImportDatabase(ctx, i.target, i.options, input, log)
	if err != nil && errs.From(err).Field == "replace" {
		reason := errs.From(err).Message
		if file == "-" || input.started.Load() {
			return cli.Usage("add --yes to replace it", "%s", reason)
		}
		how := "A snapshot is taken first, which may pause the project's services with volumes."
		if i.options.NoSnapshot || i.target.Deployment != "" || fsm.IsPreviewName(i.target.Project) {
			how = "This cannot be undone."
		}
		if err := i.app.Confirm(false, fmt.Sprintf("In %s, %s. Replace it with %s? %s", strings.Join(args[:len(args)-1], " "), reason, file, how)); err != nil {
			return err
		}
		i.options.Replace = true
		result, err = c.ImportDatabase(ctx, i.target, i.options, input, log)
	}
	if err != nil && input.started.Load() && (ctx.Err() != nil || errs.CodeOf(err) == errs.Unavailable || errs.CodeOf(err) == errs.NoLeader) {
		return i.unknownOutcome(err, saved)
	}
	if err != nil {
		return err
	}
	text := fmt.Sprintf("Imported %s from %s", api.CountContents(result.Engine, result.Count), result.Format)
	if result.Snapshot != 0 {
		text += fmt.Sprintf("\nSnapshot %d has the previous data, up to shortly before the switch. To return the whole server to that time:", result.Snapshot)
	}
	for _, volume := range result.Volumes {
		text += fmt.Sprintf("\n  kontiki volume restore %s --snapshot %d --volume %s", i.target.Project, result.Snapshot, volume)
	}
	return i.app.Result(result, "%s", text)
}

// unknownOutcome returns the error for an import whose result did not arrive. saved is the notice of its snapshot, if any.
func (i *importCmd) unknownOutcome(err error, saved string) error {
	hint := "check the data with kontiki db shell before you retry, and if it was imported, create a snapshot"
	if snapshot, ok := strings.CutPrefix(saved, api.ImportSnapshotNotice); ok {
		hint += ". The previous data is in snapshot " + snapshot
	} else if !i.options.NoSnapshot {
		hint += ". If it was replaced, look for a snapshot of the previous data: kontiki volume snapshots " + i.target.Project
	}
	return errs.New(errs.Unavailable, "the import was interrupted, but may have completed: %s", errs.From(err).Message).WithHint("%s", hint)
}

// startNotice announces the upload when the server first asks for input.
type startNotice struct {
	io.Reader
	app     *cli.App
	started atomic.Bool
}

func (s *startNotice) Read(b []byte) (int, error) {
	if !s.started.Swap(true) {
		s.app.Notice("Loading the dump")
	}
	return s.Reader.Read(b)
}
