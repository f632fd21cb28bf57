package cmd

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"kontiki/internal/volume"
	"kontiki/internal/volume/snapshot"
	"kontiki/node"
)

func newVolumeData(a *app) *cobra.Command {
	confirmed := false
	pack := &cobra.Command{Use: "pack <folder>", Short: "Write a folder's content to standard output", Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error { return packVolumes(a, args[0], confirmed) }}
	pack.Flags().BoolVar(&confirmed, "confirmed", false, "write the byte count to standard error, and wait for standard input to close")
	var lease time.Duration
	hold := &cobra.Command{Use: "pause <container>...", Short: "Keep containers paused until standard input is closed (run by a node)", Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, ids []string) error {
			return node.HoldPaused(c.Context(), ids, lease, a.In, a.Out)
		}}
	hold.Flags().DurationVar(&lease, "lease", 30*time.Second, "resume the containers and fail after this long without input")
	c := group("volume-data", "Pack and unpack volume data (runs in containers)", nil, pack, hold,
		&cobra.Command{Use: "unpack <folder>", Short: "Replace a folder's content with the output of pack", Args: cobra.ExactArgs(1),
			RunE: func(_ *cobra.Command, args []string) error {
				if err := volume.Unpack(args[0], a.In); err != nil {
					return err
				}
				return volume.Sync(args[0])
			}},
		&cobra.Command{Use: "scan <folder>", Short: "Send a folder's content to the node that creates a snapshot", Args: cobra.ExactArgs(1),
			RunE: func(_ *cobra.Command, args []string) error { return snapshot.Scan(args[0], a.In, a.Out) }})
	c.Hidden = true
	return c
}

// packVolumes writes a folder's content to standard output. Docker forwards a container's output for at most two
// seconds after it exits, so if confirmed is set, packVolumes waits until the reader acknowledges the data by closing standard input.
func packVolumes(a *app, folder string, confirmed bool) error {
	out := &countingWriter{w: a.Out}
	if err := volume.Pack(folder, out); err != nil || !confirmed {
		return err
	}
	fmt.Fprintln(a.Err, out.n)
	_, err := io.Copy(io.Discard, a.In)
	return err
}

// countingWriter counts the bytes written.
type countingWriter struct {
	w io.Writer
	n int64
}

func (c *countingWriter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.n += int64(n)
	return n, err
}
