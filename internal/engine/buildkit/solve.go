package buildkit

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
	"kontiki/internal/base/watchdog"
)

const (
	maxMessageBytes = 64 << 20        // maximum size of a BuildKit message, in bytes
	outputDelay     = 5 * time.Second // how long a build's output may lag behind its end
)

// connect returns a connection to the engine's BuildKit. Its requests belong to the build with the given ID.
func (b *Builder) connect(id string) (*grpc.ClientConn, error) {
	withBuildID := func(ctx context.Context, method string, req, reply any, c *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		return invoke(buildid.AppendToOutgoingContext(ctx, id), method, req, reply, c, opts...)
	}
	c, err := grpc.NewClient("passthrough:///buildkit", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return b.cfg.Dial(ctx, "/grpc", "h2c", nil)
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes), grpc.MaxCallSendMsgSize(maxMessageBytes)),
		grpc.WithChainUnaryInterceptor(grpcerrors.UnaryClientInterceptor, withBuildID), grpc.WithStreamInterceptor(grpcerrors.StreamClientInterceptor))
	if err != nil {
		return nil, fmt.Errorf("failed to create a BuildKit client: %w", err)
	}
	return c, nil
}

// solve runs the build in BuildKit. The Dockerfile is interpreted in this process, regardless of the engine's version;
// the engine only provides files and images and runs the steps.
func (b *Builder) solve(ctx context.Context, req Request, tree *buildContext, output *buildOutput) error {
	id := identity.NewID()
	conn, err := b.connect(id)
	if err != nil {
		return err
	}
	defer conn.Close()
	parent := ctx
	ctx, dog := watchdog.New(ctx, req.IdleTimeout)
	stop := dog.Stop
	var work sync.WaitGroup
	defer work.Wait()
	defer stop()
	sess, err := b.newSession(ctx, req, tree)
	if err != nil {
		return err
	}
	work.Go(func() {
		if err := sess.Run(ctx, func(ctx context.Context, proto string, meta map[string][]string) (net.Conn, error) {
			return b.cfg.Dial(ctx, "/session", proto, meta)
		}); err != nil {
			stop() // the build cannot continue without the session, and the engine's own error would come too late
		}
	})
	defer sess.Close()

	statusCtx, stopStatus := context.WithCancel(context.WithoutCancel(ctx))
	defer stopStatus()
	followed := make(chan struct{})
	work.Go(func() {
		defer close(followed)
		follow(statusCtx, conn, id, output, dog)
	})

	var frontendErr error
	built := make(chan struct{})
	work.Go(func() {
		defer close(built)
		f := frontend{conn: conn, session: sess.ID(), opts: b.frontendOptions(req), labels: req.Labels, output: output, isDir: tree.isDir, stepLimits: b.stepLimits(),
			startLimiter: func(args []string) (func(), error) { return b.cfg.StartLimiter(ctx, args) },
			work:         func(f func(context.Context)) { work.Go(func() { f(ctx) }) }}
		if req.Authorize != nil {
			f.guard = &imageGuard{describe: b.cfg.BaseImage, authorize: req.Authorize}
		}
		if frontendErr = f.run(ctx); frontendErr != nil {
			time.AfterFunc(outputDelay, stop) // BuildKit was sent the error but may not have received it
		}
	})
	_, err = control.NewControlClient(conn).Solve(ctx, &control.SolveRequest{Ref: id, Session: sess.ID(), Cache: &control.CacheOptions{},
		ExporterDeprecated: "moby", ExporterAttrsDeprecated: map[string]string{"name": req.Tag},
		Exporters: []*control.Exporter{{Type: "moby", Attrs: map[string]string{"name": req.Tag}}}})
	select { // a step's last output can arrive after the step has ended
	case <-followed:
	case <-parent.Done():
	case <-time.After(outputDelay):
	}
	if err != nil {
		stop()
	}
	<-built
	if frontendErr != nil {
		err = frontendErr
	}
	if err != nil && dog.Expired() {
		return &stalledError{after: req.IdleTimeout, err: err}
	}
	return err
}

// stalledError is the error of a build on which BuildKit stopped making progress.
type stalledError struct {
	after time.Duration
	err   error
}

func (h *stalledError) Error() string {
	return fmt.Sprintf("BuildKit made no progress for %s: %s", h.after, h.err)
}
func (h *stalledError) Unwrap() error { return h.err }

// newSession returns the session through which the engine requests source files, secrets and credentials during a build.
func (b *Builder) newSession(ctx context.Context, req Request, tree *buildContext) (*session.Session, error) {
	s, err := session.NewSession(ctx, b.keys.choose(b.cacheScope(req)+"/"+req.Spec.Context, tree))
	if err != nil {
		return nil, fmt.Errorf("failed to start a BuildKit session: %w", err)
	}
	secrets := map[string][]byte{}
	for k, v := range req.Secrets {
		secrets[k] = []byte(v)
	}
	for _, a := range []session.Attachable{filesync.NewFSSyncProvider(filesync.StaticDirSource{dockerui.DefaultLocalNameContext: tree, dockerui.DefaultLocalNameDockerfile: tree}),
		registryAuth(req.Credential), secretsprovider.FromMap(secrets)} {
		s.Allow(a)
	}
	if req.Key != "" {
		key, err := sshKey(req.Key)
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
		return nil, fmt.Errorf("failed to pass the SSH key (build.ssh) to the build: %w", err)
	}
	f := os.NewFile(uintptr(fd), "key")
	defer f.Close()
	_, err = f.WriteString(key)
	var provider session.Attachable
	if err == nil {
		provider, err = sshprovider.NewSSHAgentProvider([]sshprovider.AgentConfig{{Paths: []string{fmt.Sprintf("/proc/self/fd/%d", fd)}}})
	}
	if err != nil {
		return nil, errs.New(errs.Invalid, "the SSH key (build.ssh) cannot be used: %w", err).WithField("build.ssh").
			WithHint("store a key without a passphrase: kontiki credential set")
	}
	return provider, nil
}

// follow forwards the build's status until it ends. The watchdog runs only while the engine loads files, because only
// then does the engine report progress continuously.
func follow(ctx context.Context, conn *grpc.ClientConn, id string, output *buildOutput, dog *watchdog.Watchdog) {
	for {
		stream, err := control.NewControlClient(conn).Status(ctx, &control.StatusRequest{Ref: id})
		for err == nil {
			var s *control.StatusResponse
			if s, err = stream.Recv(); err == nil {
				output.status(s)
				if dog.Reset(); output.pastLoading() {
					dog.Pause()
				}
			}
		}
		if errors.Is(err, io.EOF) || ctx.Err() != nil || !isUnknownBuild(err) {
			return
		}
	}
}

// isUnknownBuild reports whether the error means that the engine has not yet registered a build that was started
// concurrently. The engine waits several seconds before it returns this error.
func isUnknownBuild(err error) bool {
	return err != nil && strings.Contains(err.Error(), "no such job")
}
