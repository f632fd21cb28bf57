package volume

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
)

type volumeImportCmd struct {
	app *cli.App
	in  api.ImportVolume
	yes bool
}

func newVolumeImport(a *cli.App) *cobra.Command {
	v := &volumeImportCmd{app: a}
	var strip int
	c := &cobra.Command{
		Use: "import <project> <volume> <file>", Short: "Replace a volume's data with a tar archive", Args: cobra.ExactArgs(3),
		Long: `Uploads and verifies a tar archive, which may be compressed with gzip, bzip2, xz or zstd. It then stops the services that use the
volume, snapshots the current data, replaces it, and starts the services again. To read standard input, use "-" with --yes.

An archive that wraps its files in a directory, as "tar -cf backup.tar /dbdata" does, requires --strip-components.

To import data before a service first starts, run "kontiki projects create", then import the archive, and then deploy.`,
		Example: `  kontiki volume import db data data.tar.gz
  kontiki volume import db data backup.tar --strip-components 1
  docker run --rm -v data:/d debian tar c --acls --xattrs -C /d . | kontiki volume import db data - --yes`,
		RunE: func(c *cobra.Command, args []string) error {
			if c.Flags().Changed("strip-components") {
				v.in.StripComponents = &strip
			}
			return v.run(c.Context(), args[0], volumeName(args[1]), args[2])
		},
	}
	c.Flags().StringVar(&v.in.To, "to", "", "target `node`: the volume is created or replaced on this node")
	c.Flags().IntVar(&strip, "strip-components", 0, "strip this `number` of leading directories from file names; a leading ./ is not counted")
	cli.AddYesFlag(c, &v.yes)
	return c
}

func (v *volumeImportCmd) run(ctx context.Context, project, volume, file string) error {
	archive := v.app.In
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return cli.Usage("specify a tar archive, or - for standard input", "cannot read the archive: %w", err)
		}
		defer f.Close()
		archive = f
	} else if !v.yes {
		return cli.Usage("add --yes", "cannot prompt for confirmation, because the archive is read from standard input")
	}
	c, err := v.app.Client()
	if err != nil {
		return err
	}
	volumes, err := c.Volumes(ctx, project)
	if err != nil && errs.Transient(err) { // the import reports any other problem with the project
		return err
	}
	for _, x := range volumes.Items {
		if x.Name == volume {
			warnOfNewerData(v.app, x)
		}
	}
	archive, head := peek(archive)
	if hasOnlyRoot(head) {
		v.app.Notice("warning: the archive is an empty directory, so the volume will be empty. If it is from a Docker volume, check its name with docker volume ls")
	}
	if err := v.app.Confirm(v.yes, fmt.Sprintf("Stop the services of %s that use %s, and replace the data?", project, volume)); err != nil {
		return err
	}
	v.app.Notice("Uploading the archive")
	started, err := c.ImportVolume(ctx, project, volume, v.in, archive)
	if err != nil {
		return importError(err, project)
	}
	return FollowRestore(ctx, v.app, c, project, started.Restore)
}

// peek returns the beginning of an archive, and a reader for all of it. A file stays seekable, so that its upload can be retried.
func peek(archive io.Reader) (io.Reader, []byte) {
	head := make([]byte, 4096)
	if f, ok := archive.(io.ReaderAt); ok {
		if n, _ := f.ReadAt(head, 0); n > 0 { // it fails for a pipe
			return archive, head[:n]
		}
	}
	buffered := bufio.NewReader(archive)
	head, _ = buffered.Peek(len(head)) // a small archive is shorter
	return buffered, head
}

// hasOnlyRoot reports whether the uncompressed archive that begins with head consists of one directory.
func hasOnlyRoot(head []byte) bool {
	rest := bytes.NewReader(head)
	in := tar.NewReader(rest)
	if h, err := in.Next(); err != nil || h.Typeflag != tar.TypeDir || rest.Len() < 1024 { // the end marker must be in view
		return false
	}
	_, err := in.Next()
	return errors.Is(err, io.EOF)
}

// importError replaces a hint that suggests --volume. The API shares its hints with kontiki volume restore, but an import
// takes the volume as an argument.
func importError(err error, project string) error {
	switch e := errs.From(err); {
	case !strings.Contains(e.Hint, "--volume"):
		return err
	case e.Code == errs.Conflict:
		return e.WithHint("use --to to select the replica on one node. To list the volumes, run: kontiki volume list %s", project)
	default:
		return e.WithHint("list the volumes: kontiki volume list %s", project)
	}
}
