package static

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"
)

// ServeRoot serves one directory on l until ctx is done, and then shuts down gracefully. root is a project's directory, or a
// site that contains an index.html. If trustHeader is set, a request may select a release with ReleaseHeader.
func ServeRoot(ctx context.Context, l net.Listener, root string, trustHeader bool) error {
	files := NewServer(filepath.Dir(root))
	defer files.Close()
	project := filepath.Base(root)
	handle := func(w http.ResponseWriter, r *http.Request) { files.ServeProject(w, r, project, trustHeader) }
	if _, err := os.Stat(filepath.Join(root, "index.html")); err == nil {
		handle = func(w http.ResponseWriter, r *http.Request) { files.ServeFolder(w, r, project) }
	}
	server := &http.Server{
		Handler:           http.HandlerFunc(handle),
		ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
	}
	drained := make(chan error, 1)
	stop := context.AfterFunc(ctx, func() {
		grace, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		drained <- server.Shutdown(grace)
	})
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		stop()
		return fmt.Errorf("serve: %w", err)
	}
	if err := <-drained; err != nil {
		return fmt.Errorf("drain: %w", err)
	}
	return nil
}
