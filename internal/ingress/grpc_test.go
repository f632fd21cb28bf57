package ingress

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	pb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/status"

	"kontiki/fsm"
	"kontiki/internal/ingress/proxy"
)

// echoes is a gRPC service that echoes its input and rejects empty requests.
type echoes struct {
	pb.UnimplementedTestServiceServer
}

func (echoes) UnaryCall(_ context.Context, in *pb.SimpleRequest) (*pb.SimpleResponse, error) {
	if in.GetPayload() == nil {
		return nil, status.Error(codes.InvalidArgument, "nothing was sent")
	}
	return &pb.SimpleResponse{Payload: in.GetPayload()}, nil
}

func (echoes) FullDuplexCall(s pb.TestService_FullDuplexCallServer) error {
	for {
		in, err := s.Recv()
		if errors.Is(err, io.EOF) {
			return status.Error(codes.OutOfRange, "that was all")
		}
		if err != nil {
			return err
		}
		if err := s.Send(&pb.StreamingOutputCallResponse{Payload: in.GetPayload()}); err != nil {
			return err
		}
	}
}

// fixedEndpoint finds every container at the same URL.
type fixedEndpoint string

func (e fixedEndpoint) Endpoint(context.Context, string, string, string) (string, error) {
	return string(e), nil
}

func (fixedEndpoint) Dial(ctx context.Context, _, _, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

// h2cProxy returns a function that forwards requests to the h2c server at addr.
func h2cProxy(t *testing.T, addr string, timeout time.Duration) func(w http.ResponseWriter, r *http.Request, deployment string) error {
	p := proxy.New(fixedEndpoint("http://"+addr), slog.New(slog.DiscardHandler))
	t.Cleanup(p.Close)
	return func(w http.ResponseWriter, r *http.Request, deployment string) error {
		d := &fsm.Deployment{ID: deployment}
		d.Spec.Edge.Protocol, d.Spec.Container.ResponseTimeout = fsm.ProtocolH2C, fsm.Millis(timeout.Milliseconds())
		return p.ServeApp(w, r, d)
	}
}

func TestGRPC(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterTestServiceServer(server, echoes{})
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	serve := h2cProxy(t, l.Addr().String(), time.Minute)
	plain, secure := apps(t, func(w http.ResponseWriter, r *http.Request, deployment string) {
		if err := serve(w, r, deployment); err != nil {
			t.Error(err)
		}
	})
	for _, host := range bothHosts {
		for addr, creds := range map[string]credentials.TransportCredentials{plain: insecure.NewCredentials(), secure: credentials.NewTLS(clientTLS(host))} {
			conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(creds), grpc.WithAuthority(host))
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			t.Run(host+" "+creds.Info().SecurityProtocol, func(t *testing.T) { talk(t, pb.NewTestServiceClient(conn)) })
		}
	}
}

func talk(t *testing.T, c pb.TestServiceClient) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	hello := &pb.Payload{Body: []byte("hello")}
	if out, err := c.UnaryCall(ctx, &pb.SimpleRequest{Payload: hello}); err != nil || string(out.GetPayload().GetBody()) != "hello" {
		t.Errorf("a call: %v, %v", out, err)
	}
	if _, err := c.UnaryCall(ctx, &pb.SimpleRequest{}); status.Code(err) != codes.InvalidArgument || status.Convert(err).Message() != "nothing was sent" {
		t.Errorf("a refusal: %v", err)
	}
	s, err := c.FullDuplexCall(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if err := s.Send(&pb.StreamingOutputCallRequest{Payload: hello}); err != nil {
			t.Fatal(err)
		}
		if in, err := s.Recv(); err != nil || string(in.GetPayload().GetBody()) != "hello" {
			t.Fatalf("a stream: %v, %v", in, err)
		}
	}
	if err := s.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Recv(); status.Code(err) != codes.OutOfRange {
		t.Errorf("a stream ends with %v", err)
	}
}

func TestH2CApplicationThatDoesNotRespond(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Protocols: proxy.OnlyH2C(), Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })}
	done := make(chan struct{})
	go func() { defer close(done); _ = s.Serve(l) }()
	t.Cleanup(func() { _ = s.Close(); <-done })
	for name, tt := range map[string]struct {
		endpoint   string
		sent, slow bool
	}{"slow": {l.Addr().String(), true, true}, "not there": {"127.0.0.1:1", false, false}} {
		w := level5(t, "n1")
		id := w.deploy("shop", fsm.PhaseActive, "n1")
		n := w.nodes("n1")["n1"]
		n.site.add(id)
		serve := h2cProxy(t, tt.endpoint, 50*time.Millisecond)
		n.site.handle = func(w http.ResponseWriter, r *http.Request, deployment string) {
			err := serve(w, r, deployment)
			if err == nil || wasSent(err) != tt.sent || (wasSlow(err) != nil) != tt.slow {
				t.Errorf("%s: %v", name, err)
			}
		}
		n.get(t, shop)
	}
}
