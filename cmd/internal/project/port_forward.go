package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
)

type portForwardCmd struct {
	app     *cli.App
	target  api.ExecTarget
	address string
	port    int
}

func newPortForward(a *cli.App) *cobra.Command {
	p := &portForwardCmd{app: a}
	c := &cobra.Command{Use: "port-forward <project> [service] <[local-port:]port>", Short: "Forward a local port to a container", Args: cobra.RangeArgs(2, 3),
		Long: `Listens on a local port and forwards each TCP connection to a port of the service's container, until interrupted. The port does not need to be
published. You can omit the service if the project has only one. Use :port to listen on any free port.

After a redeployment or a node failure, new connections reach the new container.`,
		Example: `  kontiki port-forward shop db 5432
  kontiki port-forward shop db 15432:5432`,
		RunE: func(c *cobra.Command, args []string) error {
			if p.target.Project = args[0]; len(args) == 3 {
				p.target.Service = args[1]
			}
			return p.run(c.Context(), args[len(args)-1])
		}}
	c.Flags().StringVar(&p.address, "address", "127.0.0.1", "local `IP` address to listen on; anyone who can connect to it can use the port")
	addTargetFlags(c, &p.target)
	return c
}

// parsePorts parses [local:]remote. An empty local port is 0.
func parsePorts(text string) (local, remote int, err error) {
	first, second, both := strings.Cut(text, ":")
	if !both {
		second = first
	}
	l, errLocal := strconv.ParseUint(cmp.Or(first, "0"), 10, 16)
	r, errRemote := strconv.ParseUint(second, 10, 16)
	if errLocal != nil || errRemote != nil || r == 0 {
		return 0, 0, cli.Usage("specify a port such as 5432, or a local and a remote port such as 15432:5432", "invalid port %q", text)
	}
	return int(l), int(r), nil
}

func (p *portForwardCmd) run(ctx context.Context, ports string) (err error) {
	var local int
	if local, p.port, err = parsePorts(ports); err != nil {
		return err
	}
	if net.ParseIP(p.address) == nil && p.address != "localhost" {
		return cli.Usage("specify an IP address such as 127.0.0.1", "invalid --address %q", p.address)
	}
	c, err := p.app.Client()
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", net.JoinHostPort(p.address, strconv.Itoa(local)))
	if err != nil {
		return errs.New(errs.Conflict, "cannot listen on port %d: %w", local, err).WithHint("choose another local port, or use :%d for any free port", p.port)
	}
	defer l.Close()
	if err := c.CheckPortForward(ctx, p.target, p.port); err != nil {
		return err
	}
	if p.app.JSON {
		err = p.app.PrintJSON(map[string]string{"address": l.Addr().String()})
	} else {
		_, err = fmt.Fprintf(p.app.Out, "Forwarding from %s to port %d of %s\n", l.Addr(), p.port, strings.TrimSpace(p.target.Project+" "+p.target.Service))
	}
	if err != nil {
		return err
	}
	return p.serve(ctx, c, l)
}

// serve forwards connections until it is interrupted or access is denied. Other errors affect only one connection.
func (p *portForwardCmd) serve(parent context.Context, c *client.Client, l net.Listener) error {
	ctx, cancel := context.WithCancelCause(parent)
	var wg sync.WaitGroup
	var output sync.Mutex
	defer wg.Wait()
	defer cancel(nil)
	context.AfterFunc(ctx, func() { _ = l.Close() }) // unblocks Accept; run also closes the listener
	for {
		conn, err := l.Accept()
		switch {
		case parent.Err() != nil:
			return cli.CommandExit(cli.ExitInterrupted)
		case err != nil:
			return cmp.Or(context.Cause(ctx), err)
		}
		wg.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // interrupts a blocked write
			err := c.PortForward(ctx, p.target, p.port, conn)
			switch e, fromNode := errors.AsType[*errs.Error](err); {
			case !fromNode || ctx.Err() != nil: // the local program has closed the connection
			case e.Code == errs.Unauthorized || e.Code == errs.Forbidden:
				cancel(err)
			default:
				_ = conn.(*net.TCPConn).SetLinger(0) // send a TCP reset, so that the client does not mistake truncated data for a complete response
				output.Lock()
				defer output.Unlock()
				p.app.Say("connection from %s failed: %s", conn.RemoteAddr(), e.Message)
			}
		})
	}
}
