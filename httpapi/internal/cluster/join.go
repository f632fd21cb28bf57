package cluster

import (
	"crypto/sha256"
	"encoding/hex"
	"net"
	"net/http"
	"strconv"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

func (s *Handlers) Join(c *rest.Call, in api.JoinRequest) error {
	if err := checkJoin(in); err != nil {
		return err
	}
	in.Level = joinerLevel(c.Request.Header)
	answer, err := s.Members.Admit(c.Request.Context(), in)
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, answer)
}

func checkJoin(in api.JoinRequest) error {
	if in.Token == "" || len(in.Token) > 1024 {
		return errs.New(errs.JoinToken, "a join token is required").WithField("token").
			WithHint("create a join token with: kontiki token join")
	}
	if err := rest.CheckName("node.id", "node", in.Node.ID); err != nil {
		return err
	}
	for _, a := range []struct{ field, address string }{
		{"node.cluster_addr", in.Node.ClusterAddr}, {"node.api_addr", in.Node.APIAddr}, {"node.ingress_addr", in.Node.IngressAddr}} {
		if err := checkAddress(a.field, a.address); err != nil {
			return err
		}
	}
	if len(in.CSR) == 0 {
		return errs.New(errs.Invalid, "a certificate signing request (csr) is required").WithField("csr").WithHint("use the kontiki join command, which creates the signing request")
	}
	return nil
}

func checkAddress(field, address string) error {
	host, port, err := net.SplitHostPort(address)
	n, perr := strconv.ParseUint(port, 10, 16)
	if err != nil || perr != nil || n == 0 || host == "" || len(host) > 253 || !fsm.Printable(host) {
		return errs.New(errs.Invalid, "invalid address %q", errs.Clip(address)).WithField(field).WithHint("use the host:port at which other nodes can reach this node")
	}
	return nil
}

const (
	defaultJoinTTL = fsm.Millis(60 * 60 * 1000)
	minJoinTTL     = fsm.Millis(60 * 1000)
	maxJoinTTL     = fsm.Millis(7 * 24 * 60 * 60 * 1000)
)

func (s *Handlers) CreateJoinToken(c *rest.Call) error {
	in := api.JoinTokenCreate{TTL: defaultJoinTTL}
	if err := c.DecodeJSON(&in); err != nil {
		return err
	}
	if in.TTL < minJoinTTL || in.TTL > maxJoinTTL {
		return errs.New(errs.Invalid, "invalid join token lifetime %s", in.TTL.Std()).WithField("ttl").
			WithHint("use a duration from 1m to 168h")
	}
	secret, err := c.NewSecret("join token")
	if err != nil {
		return err
	}
	sum := sha256.Sum256([]byte(secret))
	id := hex.EncodeToString(sum[:])
	expires := fsm.Time(time.Now().UnixMilli()) + fsm.Time(in.TTL)
	if _, err := c.Propose(fsm.JoinTokenCreate{ID: id, ExpiresAt: expires, Issuer: c.State.IssuerOf(c.Token)}, c.Doc); err != nil {
		return err
	}
	if made := c.Replica.State().JoinToken(id); made != nil {
		expires = made.ExpiresAt
	}
	return c.Reply(http.StatusCreated, api.JoinTokenCreated{Token: s.JoinToken(secret), ExpiresAt: expires})
}
