package daemon

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"

	"github.com/docker/docker/client"
)

// upgraded is an engine connection that has switched from HTTP to another protocol.
type upgraded struct {
	net.Conn
	r *bufio.Reader // may hold bytes that arrived with the HTTP response
}

func (u *upgraded) Read(b []byte) (int, error) { return u.r.Read(b) }

// Upgrade opens a connection to the engine and switches it to another protocol. Unlike the Docker client's DialHijack,
// it stops waiting when ctx is done.
func (cli *Client) Upgrade(ctx context.Context, path, proto string, meta map[string][]string) (net.Conn, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+client.DummyHost+path, http.NoBody)
	if err != nil {
		return nil, fmt.Errorf("failed to request %s from the Docker engine: %w", path, err)
	}
	for name, values := range meta {
		req.Header[http.CanonicalHeaderKey(name)] = values
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", proto)
	conn, err := cli.API.Dialer()(ctx)
	if err != nil {
		return nil, fmt.Errorf("failed to reach the Docker engine at %s: %w", cli.API.DaemonHost(), err)
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	u := &upgraded{conn, bufio.NewReader(conn)}
	err = u.sendRequest(req)
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("failed to request %s from the Docker engine: %w", path, err), conn.Close())
	}
	return u, nil
}

func (u *upgraded) sendRequest(req *http.Request) error {
	if err := req.Write(u.Conn); err != nil {
		return err
	}
	res, err := http.ReadResponse(u.r, req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusSwitchingProtocols {
		return fmt.Errorf("unexpected status %s", res.Status)
	}
	return nil
}
