//go:build linux

package server

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/internal/network/router"
)

// newNetwork returns the commands that run in a node's network containers.
func newNetwork(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "network", Short: "Run a component of the container network (used internally, in containers)", Args: cobra.NoArgs, Hidden: true}
	cfg := router.Config{Upstream: "127.0.0.11:53"} // Docker's embedded DNS server
	daemon := func(use, short string, run func(context.Context, router.Config) error) *cobra.Command {
		d := &cobra.Command{Use: use, Short: short, Args: cobra.NoArgs, Hidden: true, RunE: func(c *cobra.Command, _ []string) error {
			if cfg.Dir == "" || cfg.Socket == "" {
				return cli.Usage("this command is for internal use; the node runs it in a container", "--dir and --socket are required")
			}
			uninstall := make(chan os.Signal, 1)
			signal.Notify(uninstall, syscall.SIGHUP)
			defer signal.Stop(uninstall)
			cfg.Logger, cfg.Uninstall = slog.New(slog.NewTextHandler(a.Err, nil)), uninstall
			limitMemory()
			return run(c.Context(), cfg)
		}}
		d.Flags().StringVar(&cfg.Dir, "dir", "", "folder with the node's network configuration")
		d.Flags().StringVar(&cfg.Socket, "socket", "", "name of the status socket in the --dir folder")
		return d
	}
	route := daemon("router", "Forward traffic and answer DNS queries for the node's containers", router.RunRouter)
	route.Flags().IntVar(&cfg.Port, "port", 0, "UDP port of the WireGuard tunnel")
	guard := daemon("guard", "Maintain the host's firewall rules; on SIGHUP, remove them and exit", router.RunGuard)
	guard.Flags().StringVar(&cfg.Marker, "marker", "", "file to create once the firewall rules are in place")
	c.AddCommand(route, guard, &cobra.Command{Use: "holder", Short: "Keep a network namespace open", Args: cobra.NoArgs, Hidden: true,
		Run: func(c *cobra.Command, _ []string) {
			limitMemory()
			<-c.Context().Done()
		}})
	return c
}

// limitMemory releases the memory used during initialization to the OS, and keeps the heap small. Every node runs
// three of these processes.
func limitMemory() {
	debug.SetGCPercent(25)
	debug.FreeOSMemory()
}
