package docker

import (
	"context"

	"github.com/moby/buildkit/session/auth"
	"google.golang.org/grpc"

	"kontiki/internal/agent"
)

// registryAuth provides a credential to the engine, only for the registry that it belongs to. The engine fetches
// registry tokens itself.
type registryAuth agent.Credential

// Register implements session.Attachable.
func (a registryAuth) Register(server *grpc.Server) {
	auth.RegisterAuthServer(server, authServer{auth: agent.Credential(a)})
}

type authServer struct {
	auth.UnimplementedAuthServer
	auth agent.Credential
}

// Credentials implements auth.AuthServer.
func (s authServer) Credentials(_ context.Context, req *auth.CredentialsRequest) (*auth.CredentialsResponse, error) {
	if !s.auth.IsFor(req.Host) {
		return &auth.CredentialsResponse{}, nil
	}
	return &auth.CredentialsResponse{Username: s.auth.Username, Secret: s.auth.Secret}, nil
}
