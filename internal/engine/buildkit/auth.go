package buildkit

import (
	"context"

	"github.com/moby/buildkit/session/auth"
	"google.golang.org/grpc"

	"kontiki/internal/secret/credential"
)

// registryAuth provides a credential to the engine, only for the registry that it belongs to. The engine fetches
// registry tokens itself.
type registryAuth credential.Credential

// Register implements session.Attachable.
func (a registryAuth) Register(server *grpc.Server) {
	auth.RegisterAuthServer(server, authServer{auth: credential.Credential(a)})
}

type authServer struct {
	auth.UnimplementedAuthServer
	auth credential.Credential
}

// Credentials implements auth.AuthServer.
func (s authServer) Credentials(_ context.Context, req *auth.CredentialsRequest) (*auth.CredentialsResponse, error) {
	if !s.auth.IsFor(req.Host) {
		return &auth.CredentialsResponse{}, nil
	}
	return &auth.CredentialsResponse{Username: s.auth.Username, Secret: s.auth.Secret}, nil
}
