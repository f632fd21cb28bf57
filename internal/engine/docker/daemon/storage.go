package daemon

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/docker/docker/client"

	"kontiki/errs"
	"kontiki/internal/engine"
)

// storageError is the error of a connection to an engine that has started without its disk.
type storageError struct{ cause *errs.Error }

func (e storageError) Error() string { return e.cause.Message }

// checkingStorage makes a client refuse a local engine that has started on the empty mount point of its disk. Otherwise all volumes
// would count as lost, and new ones would be created where the disk later hides them. The engine's directory changes only with a
// restart, which closes all connections, so it is enough to check the new ones.
func checkingStorage(cfg engine.Config) client.Opt {
	return func(api *client.Client) error {
		socket, local := strings.CutPrefix(api.DaemonHost(), "unix://")
		if !local || cfg.CheckStorage == nil {
			return nil
		}
		var volumes atomic.Pointer[string]
		check := func(ctx context.Context) error {
			if dir := volumes.Load(); dir != nil && errs.CodeOf(cfg.CheckStorage(*dir)) != errs.Conflict {
				return nil
			}
			dir, err := volumesDir(ctx, api.DaemonHost()) // the operator may have moved it
			if err != nil {
				return err
			}
			volumes.Store(&dir)
			if err := cfg.CheckStorage(dir); errs.CodeOf(err) == errs.Conflict { // a full data directory must not disable the engine
				return storageError{errs.From(err)}
			}
			return nil
		}
		return client.WithDialContext(func(ctx context.Context, _, _ string) (net.Conn, error) {
			conn, err := (&net.Dialer{Timeout: defaultLimits.start}).DialContext(ctx, "unix", socket)
			if err != nil {
				return nil, err
			}
			if err := check(ctx); err != nil {
				return nil, errors.Join(err, conn.Close())
			}
			return conn, nil
		})(api)
	}
}

// volumesDir returns the directory in which an engine stores volumes.
func volumesDir(ctx context.Context, host string) (string, error) {
	api, err := newClient(host)
	if err != nil {
		return "", err
	}
	defer api.Close()
	ctx, cancel := context.WithTimeout(ctx, defaultLimits.Call)
	defer cancel()
	info, err := api.Info(ctx)
	return filepath.Join(info.DockerRootDir, "volumes"), err
}
