package database

import (
	"context"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/backup"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/volume"
	"kontiki/internal/base/iofunc"
)

type dumpCmd struct {
	selection
	app    *cli.App
	output string
	yes    bool
}

func newDump(a *cli.App) *cobra.Command {
	d := &dumpCmd{app: a}
	c := &cobra.Command{
		Use: "dump <project> [service]", Short: "Download a dump of a database", Args: cobra.RangeArgs(1, 2),
		Long: `Writes a consistent, unencrypted dump while the database keeps running: pg_dump's custom format for PostgreSQL, SQL for MariaDB, and
an RDB file for Redis. With --output, the file is created only once the dump is complete.`,
		Example: `  kontiki db dump shop -o shop.dump
  kontiki db dump shop db | kontiki db import shop-staging db - --yes`,
		RunE: a.WithClient(d.run),
	}
	c.Flags().StringVarP(&d.output, "output", "o", "-", "write to this `file`; - is standard output")
	c.Flags().BoolVar(&d.yes, "yes", false, "overwrite the file without asking")
	d.addFlags(c)
	return a.CleansUp(c)
}

func (d *dumpCmd) run(ctx context.Context, c *client.Client, args []string) error {
	if err := volume.CheckArchiveOutput(d.app, d.output, d.yes); err != nil {
		return err
	}
	d.target.Project, d.target.Service = target(args)
	if d.output == "-" {
		return c.DumpDatabase(ctx, d.target, d.options, d.app.Out, notices(d.app))
	}
	size, err := backup.ReplaceWith(d.output, func(f *os.File) (size int64, err error) {
		err = c.DumpDatabase(ctx, d.target, d.options, iofunc.AfterWrite(f, func(total int64) { size = total }), notices(d.app))
		return size, err
	})
	if err != nil {
		return err
	}
	return d.app.Result(map[string]int64{"size": size}, "Dumped the database to %s (%s)", d.output, cli.Size(size))
}

// notices returns a writer that prints the server's warnings.
func notices(a *cli.App) io.Writer {
	return iofunc.Writer(func(b []byte) (int, error) {
		a.Notice("%s", strings.TrimSpace(string(b)))
		return len(b), nil
	})
}
