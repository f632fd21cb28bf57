package project

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/internal/exec/archive"
)

type cpCmd struct {
	app    *cli.App
	target api.ExecTarget
}

func newCp(a *cli.App) *cobra.Command {
	p := &cpCmd{app: a}
	c := &cobra.Command{Use: "cp <source> <destination>", Short: "Copy files to or from a container", Args: cobra.ExactArgs(2),
		Long: `Copies a file or directory to or from one running replica. Write the path in the container as project[/service]:/path. The image does not need to contain tar or a shell.

If the destination is a directory, the source is copied into it. To copy only a directory's contents, end the source path with "/.". Uploaded files belong to the
container's user. Symbolic links inside the source are copied as links, and nothing is written outside the destination. Devices, pipes and sockets
are skipped. Files outside volumes are lost when the container is replaced.`,
		Example: `  kontiki cp shop/db:/tmp/dump.sql .
  kontiki cp ./fixtures shop/web:/app`,
		RunE: func(c *cobra.Command, args []string) error { return p.run(c.Context(), args[0], args[1]) }}
	addTargetFlags(c, &p.target)
	return a.CleansUp(c)
}

// containerPath is an argument of the form project[/service]:path.
type containerPath struct{ project, service, path string }

// parseContainerPath returns false for a local path. A local path that contains a colon must start with . or /,
// or on Windows with a backslash or a drive letter.
func parseContainerPath(arg string) (p containerPath, ok bool) {
	names, file, ok := strings.Cut(arg, ":")
	if !ok || names == "" || names[0] == '.' || os.IsPathSeparator(names[0]) || filepath.VolumeName(arg) != "" {
		return p, false
	}
	p.project, p.service, _ = strings.Cut(names, "/")
	p.path = file
	return p, true
}

func (p *cpCmd) run(ctx context.Context, source, destination string) error {
	from, download := parseContainerPath(source)
	to, upload := parseContainerPath(destination)
	remote := cmp.Or(from, to)
	switch {
	case p.app.InGitBash() && (upload == download || !path.IsAbs(remote.path)) && strings.Contains(source+destination, `:\`):
		return cli.Usage(cli.PathConversionHint, "expected one path in a container as project[/service]:/path, got %s and %s", source, destination)
	case upload == download || source == "" || destination == "":
		return cli.Usage("kontiki cp shop/web:/app/log.txt .", "specify one local path, and one path in a container as project[/service]:/path")
	case !path.IsAbs(remote.path):
		return cli.Usage("kontiki cp shop/web:/app/log.txt .", "the path in the container must be absolute, not %q", remote.path)
	case source == "-" || destination == "-":
		return cli.Usage("pipe data through kontiki exec -i instead", "copying from standard input or to standard output is not supported")
	}
	p.target.Project, p.target.Service = remote.project, remote.service
	c, err := p.app.Client()
	if err != nil {
		return err
	}
	if upload {
		return p.upload(ctx, c, source, remote.path)
	}
	return p.download(ctx, c, remote.path, destination)
}

// rootName returns the name that a source gets inside a destination directory, or "." if only its contents are copied.
func rootName(source string) string {
	if name := path.Base(source); name != "/" && name != ".." {
		return name
	}
	return "."
}

func (p *cpCmd) upload(ctx context.Context, c *client.Client, source, destination string) error {
	if _, err := os.Stat(source); err != nil {
		return cli.Usage("check the path", "%w", err)
	}
	r, w := io.Pipe()
	defer r.Close()
	go func() {
		w.CloseWithError(archive.Pack(w, source, rootName(filepath.ToSlash(source[len(filepath.VolumeName(source)):]))))
	}()
	return c.CopyTo(ctx, p.target, destination, r)
}

func (p *cpCmd) download(ctx context.Context, c *client.Client, source, destination string) error {
	dir, name := destination, rootName(source)
	if info, err := os.Stat(destination); err != nil || !info.IsDir() {
		dir, name = filepath.Split(destination)
		if dir = cmp.Or(dir, "."); name == "" || !isDirectory(dir) {
			return cli.Usage("create the directory first", "the directory %s does not exist", dir)
		}
	}
	r, w := io.Pipe()
	copied := make(chan error, 1)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		err := c.CopyFrom(ctx, p.target, source, w)
		w.CloseWithError(err)
		copied <- err
	}()
	err := archive.Extract(r, dir, name)
	if err == nil {
		_, _ = io.Copy(io.Discard, r) // drain the tar padding so that CopyFrom can finish; it reports any error
		return <-copied
	}
	cancel()
	_ = r.Close() // never fails
	if failed := <-copied; failed != nil && errors.Is(err, failed) {
		return failed
	}
	return err
}

func isDirectory(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}
