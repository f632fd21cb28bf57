//go:build linux

package server

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/internal/base/cgroup"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/volume"
	"kontiki/internal/volume/snapshot"
	"kontiki/node"
)

// newVolumeData returns the commands that a node runs in helper containers. Nodes do not use unpack, which exists
// for compatibility with released versions.
func newVolumeData(a *cli.App) *cobra.Command {
	confirmed := false
	pack := &cobra.Command{Use: "pack <folder>", Short: "Write a folder's content to standard output", Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error { return packVolumes(a, args[0], confirmed) }}
	pack.Flags().BoolVar(&confirmed, "confirmed", false, "write the byte count to standard error, and wait for standard input to close")
	var pause node.Pause
	hold := &cobra.Command{Use: "pause <container>...", Short: "Keep containers paused until standard input is closed (run by a node)", Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, ids []string) error {
			pause.Containers = ids
			return withExitCode(node.HoldPaused(c.Context(), pause, a.In, a.Out))
		}}
	hold.Flags().DurationVar(&pause.Lease, "lease", 30*time.Second, "maximum pause time, after which the containers are unpaused and the command fails")
	hold.Flags().StringVar(&pause.Image, "image", "", "helper image used to unpause a container if Docker cannot unpause it")
	hold.Flags().StringVar(&pause.Cluster, "cluster", "", "cluster ID for the helper container's labels")
	hold.Flags().StringVar(&pause.Node, "node", "", "node ID for the helper container's labels")
	var frozen bool
	freeze := &cobra.Command{Use: "freeze <cgroup root> <container>", Short: "Freeze or thaw a container's cgroup (run by a node)", Args: cobra.ExactArgs(2),
		RunE: func(_ *cobra.Command, args []string) error { return node.SetFrozen(args[0], args[1], frozen) }}
	freeze.Flags().BoolVar(&frozen, "frozen", false, "freeze the cgroup instead of thawing it")
	var uid, gid int
	claim := &cobra.Command{Use: "claim <folder> <entry>", Short: "Change the owner of files that belong to root (run by a node)", Args: cobra.ExactArgs(2),
		RunE: func(_ *cobra.Command, args []string) error { return volume.Claim(args[0], args[1], uid, gid) }}
	claim.Flags().IntVar(&uid, "uid", 0, "user ID of the new owner")
	claim.Flags().IntVar(&gid, "gid", 0, "group ID of the new owner")
	var complete bool
	mark := &cobra.Command{Use: "mark <folder>", Short: "Record whether a folder has all of its files (run by a node)", Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error { return volume.SetComplete(args[0], complete) }}
	mark.Flags().BoolVar(&complete, "complete", false, "sync the files and create the marker, instead of removing it")
	c := cli.Group("volume-data", "Pack and unpack volume data (runs in containers)", nil, pack, hold, freeze, claim, mark,
		&cobra.Command{Use: "kill <container>", Short: "Kill the processes in a container's cgroup (run by a node)", Args: cobra.ExactArgs(1),
			RunE: func(_ *cobra.Command, args []string) error {
				_, err := cgroup.Kill(args[0])
				return err
			}},
		&cobra.Command{Use: "install <folder> <state folder>", Short: "Copy this program for a PostgreSQL container (run by a node)", Args: cobra.ExactArgs(2),
			RunE: func(_ *cobra.Command, args []string) error { return volume.Install(args[0], args[1]) }},
		&cobra.Command{Use: "unpack <folder>", Short: "Replace a folder's content with the output of pack", Args: cobra.ExactArgs(1),
			RunE: func(_ *cobra.Command, args []string) error { return volume.Replace(args[0], a.In) }},
		&cobra.Command{Use: "write <folder>", Short: "Replace a volume's data, following commands on standard input", Args: cobra.ExactArgs(1),
			RunE: func(_ *cobra.Command, args []string) error { return withExitCode(volume.Serve(args[0], a.In, a.Out)) }},
		&cobra.Command{Use: "scan <folder>", Short: "Send a folder's content to the node that creates a snapshot", Args: cobra.ExactArgs(1),
			RunE: func(_ *cobra.Command, args []string) error { return snapshot.Scan(args[0], a.In, a.Out) }})
	c.Hidden = true
	return c
}

// withExitCode attaches the exit code by which the node recognizes err, if there is one.
func withExitCode(err error) error {
	if code := volume.ExitCode(err); code != 0 {
		return &cli.ExitError{Code: code, Err: err}
	}
	return err
}

// packVolumes writes a folder's content to standard output. Docker forwards a container's output for at most two
// seconds after it exits, so if confirmed is set, packVolumes waits until the reader acknowledges the data by closing standard input.
func packVolumes(a *cli.App, folder string, confirmed bool) error {
	var written int64
	out := iofunc.AfterWrite(a.Out, func(total int64) { written = total })
	if err := volume.Pack(folder, out); err != nil || !confirmed {
		return err
	}
	fmt.Fprintln(a.Err, written)
	_, err := io.Copy(io.Discard, a.In)
	return err
}
