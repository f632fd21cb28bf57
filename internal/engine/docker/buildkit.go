package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	control "github.com/moby/buildkit/api/services/control"
	"github.com/moby/buildkit/client/buildid"
	"github.com/moby/buildkit/frontend/dockerui"
	"github.com/moby/buildkit/identity"
	"github.com/moby/buildkit/session"
	"github.com/moby/buildkit/session/filesync"
	"github.com/moby/buildkit/session/secrets/secretsprovider"
	"github.com/moby/buildkit/session/sshforward/sshprovider"
	"github.com/moby/buildkit/util/grpcerrors"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"kontiki/errs"
	"kontiki/internal/engine"
)

const (
	largestMessage = 64 << 20        // maximum size of a BuildKit message, in bytes
	outputDelay    = 5 * time.Second // how long a build's output may lag behind its end
)

// buildKit returns a connection to the engine's BuildKit. Its requests belong to the build with the given ID.
func (e *Engine) buildKit(id string) (*grpc.ClientConn, error) {
	named := func(ctx context.Context, method string, req, reply any, c *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		return invoke(buildid.AppendToOutgoingContext(ctx, id), method, req, reply, c, opts...)
	}
	c, err := grpc.NewClient("passthrough:///buildkit", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return e.upgrade(ctx, "/grpc", "h2c", nil)
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(largestMessage), grpc.MaxCallSendMsgSize(largestMessage)),
		grpc.WithChainUnaryInterceptor(grpcerrors.UnaryClientInterceptor, named), grpc.WithStreamInterceptor(grpcerrors.StreamClientInterceptor))
	if err != nil {
		return nil, fmt.Errorf("create a BuildKit client: %w", err)
	}
	return c, nil
}

// solve runs the build in BuildKit. The Dockerfile is interpreted in this process, regardless of the engine's version;
// the engine only provides files and images and runs the steps.
func (e *Engine) solve(ctx context.Context, b engine.Build, labels map[string]string, tree *buildTree, output *buildOutput) error {
	id := identity.NewID()
	conn, err := e.buildKit(id)
	if err != nil {
		return err
	}
	defer conn.Close()
	asked := ctx
	ctx, dog := watch(ctx, e.limits.idle)
	stop := dog.stop
	var work sync.WaitGroup
	defer work.Wait()
	defer stop()
	offer, err := e.offer(ctx, b, tree)
	if err != nil {
		return err
	}
	work.Go(func() {
		if err := offer.Run(ctx, func(ctx context.Context, proto string, meta map[string][]string) (net.Conn, error) {
			return e.upgrade(ctx, "/session", proto, meta)
		}); err != nil {
			stop() // the build cannot continue without the session, and the engine's own error would come too late
		}
	})
	defer offer.Close()

	said, hush := context.WithCancel(context.WithoutCancel(ctx))
	defer hush()
	followed := make(chan struct{})
	work.Go(func() {
		defer close(followed)
		follow(said, conn, id, output, dog)
	})

	var failed error // the frontend's error
	built := make(chan struct{})
	work.Go(func() {
		defer close(built)
		f := frontend{conn: conn, session: offer.ID(), opts: e.frontendOptions(b), labels: labels, output: output, isDir: tree.isDir, bounds: e.bounds(),
			work: func(f func(context.Context)) { work.Go(func() { f(ctx) }) }}
		if b.Authorize != nil {
			f.guard = &imageGuard{engine: e, authorize: b.Authorize}
		}
		if failed = f.run(ctx); failed != nil {
			time.AfterFunc(outputDelay, stop) // BuildKit was sent the error but may not have received it
		}
	})
	_, err = control.NewControlClient(conn).Solve(ctx, &control.SolveRequest{Ref: id, Session: offer.ID(), Cache: &control.CacheOptions{},
		ExporterDeprecated: "moby", ExporterAttrsDeprecated: map[string]string{"name": e.appTag(b.Project, b.Deployment)},
		Exporters: []*control.Exporter{{Type: "moby", Attrs: map[string]string{"name": e.appTag(b.Project, b.Deployment)}}}})
	select { // a step's last output arrives after it ends
	case <-followed:
	case <-asked.Done():
	case <-time.After(outputDelay):
	}
	if err != nil {
		stop()
	}
	<-built
	if failed != nil {
		err = failed
	}
	if err != nil && dog.stalled.Load() {
		return &hangs{after: e.limits.idle, err: err}
	}
	return err
}

// hangs is the error of a build on which BuildKit stopped making progress.
type hangs struct {
	after time.Duration
	err   error
}

func (h *hangs) Error() string {
	return fmt.Sprintf("BuildKit made no progress for %s: %s", h.after, h.err)
}
func (h *hangs) Unwrap() error { return h.err }

// offer returns the session through which the engine requests source files, secrets and credentials during a build.
func (e *Engine) offer(ctx context.Context, b engine.Build, tree *buildTree) (*session.Session, error) {
	// BuildKit caches files by session key and fetches only those whose size, mode or time differs, so each source
	// needs its own key.
	s, err := session.NewSession(ctx, e.buildMark(b.Project)+"/"+b.Source)
	if err != nil {
		return nil, fmt.Errorf("start a BuildKit session: %w", err)
	}
	secrets := map[string][]byte{}
	for k, v := range b.Secrets {
		secrets[k] = []byte(v)
	}
	for _, a := range []session.Attachable{filesync.NewFSSyncProvider(filesync.StaticDirSource{dockerui.DefaultLocalNameContext: tree, dockerui.DefaultLocalNameDockerfile: tree}),
		registryAuth(b.Credential), secretsprovider.FromMap(secrets)} {
		s.Allow(a)
	}
	if b.Key != "" {
		key, err := sshKey(b.Key)
		if err != nil {
			return nil, err
		}
		s.Allow(key)
	}
	return s, nil
}

// sshKey provides a private key through an SSH agent, so that steps can use it but not read it. The library reads keys
// only from files, so the key is passed in an in-memory file.
func sshKey(key string) (session.Attachable, error) {
	fd, err := unix.MemfdCreate("key", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("pass the key of build.ssh to the build: %w", err)
	}
	f := os.NewFile(uintptr(fd), "key")
	defer f.Close()
	_, err = f.WriteString(key)
	var offered session.Attachable
	if err == nil {
		offered, err = sshprovider.NewSSHAgentProvider([]sshprovider.AgentConfig{{Paths: []string{fmt.Sprintf("/proc/self/fd/%d", fd)}}})
	}
	if err != nil {
		return nil, errs.New(errs.Invalid, "the key of build.ssh cannot be used: %w", err).WithField("build.ssh").
			WithHint("store a key without a passphrase: kontiki credential set")
	}
	return offered, nil
}

// follow forwards the build's status until it ends. The watchdog runs only while the engine loads files, when it
// reports progress continuously.
func follow(ctx context.Context, conn *grpc.ClientConn, id string, output *buildOutput, dog *watchdog) {
	for {
		stream, err := control.NewControlClient(conn).Status(ctx, &control.StatusRequest{Ref: id})
		for err == nil {
			var s *control.StatusResponse
			if s, err = stream.Recv(); err == nil {
				output.status(s)
				if dog.moved(); output.begun() {
					dog.rest()
				}
			}
		}
		if errors.Is(err, io.EOF) || ctx.Err() != nil || !notYet(err) {
			return
		}
	}
}

// notYet reports whether the engine does not know a build that was started concurrently. The engine waits several
// seconds before it returns this error.
func notYet(err error) bool { return err != nil && strings.Contains(err.Error(), "no such job") }
