package k0s

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/kubectl-ha/kubectl-ha/pkg/shell"
)

// Token is a join token. It's a secret, so it never appears in output or logs.
type Token struct {
	encoded *string // a pointer, because fmt doesn't call String on unexported fields but prints pointers as addresses
	id      string
}

// ID returns the public part of the token. `k0s token invalidate` uses it.
func (t Token) ID() string { return t.id }

// String returns only the public part, to keep the secret out of logs.
func (t Token) String() string { return "token " + t.id }

// GoString does the same as String, for %#v.
func (t Token) GoString() string { return t.String() }

// createdTokens returns the path of a file with the tokens that were created on this controller, one per line. Only
// root can read it.
func (n *Instance) createdTokens() string { return path.Join(n.dataDir(), "kubectl-ha.tokens") }

// CreateToken creates a join token for the role "controller" or "worker". The host keeps a copy, so that
// InvalidateTokens finds it even if this process is killed.
func (n *Instance) CreateToken(ctx context.Context, role string, expiry time.Duration) (Token, error) {
	create := n.inDataDir([]string{n.binary(), "token", "create", "--role", role, "--expiry", expiry.String()})
	command := shell.Format(`token=$(%s) && umask 077 && echo "$token" >>%s && echo "$token"`, create, n.createdTokens())
	out, err := n.Conn.Output(ctx, command, nil)
	if err != nil {
		return Token{}, fmt.Errorf("creating a %s token: %w", role, err)
	}
	token, err := parseToken(strings.TrimSpace(out))
	if err != nil {
		return Token{}, fmt.Errorf("creating a %s token: %w", role, err)
	}
	return token, nil
}

// InvalidateTokens deletes all tokens from the cluster that CreateToken has created on this host. If one has already
// expired, that's not an error.
func (n *Instance) InvalidateTokens(ctx context.Context) error {
	list, err := n.Conn.ReadFile(ctx, n.createdTokens())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("invalidating join tokens: %w", err)
	}
	for encoded := range strings.FieldsSeq(string(list)) {
		token, err := parseToken(encoded)
		if err != nil {
			continue // the disk was full, so no host has received it
		}
		if _, err := n.runIn(ctx, "token", "invalidate", token.id); err != nil &&
			!strings.Contains(err.Error(), "not found") {
			return fmt.Errorf("invalidating %s: %w", token, err)
		}
	}
	_, err = n.Conn.Output(ctx, shell.Exec("rm", "-f", n.createdTokens()), nil)
	return err
}

// WriteToken writes the token to the host. Only root can read it.
func (n *Instance) WriteToken(ctx context.Context, token Token) error {
	if _, err := n.Conn.Output(ctx, shell.Exec("mkdir", "-p", path.Dir(TokenPath)), nil); err != nil {
		return fmt.Errorf("writing the join token: %w", err)
	}
	if token.encoded == nil {
		return errors.New("writing the join token: it's empty")
	}
	if err := n.Conn.WriteFile(ctx, TokenPath, []byte(*token.encoded+"\n"), 0o600); err != nil {
		return fmt.Errorf("writing the join token: %w", err)
	}
	return nil
}

// UsedToken replaces a used token in the token file. k0s reads that file at every start, so it has to exist. After
// the host has joined, k0s ignores its content.
const UsedToken = "# the join token was used and removed\n"

// HasToken reports whether the host still has a token from WriteToken.
func (n *Instance) HasToken(ctx context.Context) (bool, error) { return n.hasTokenIn(ctx, TokenPath) }

// HasAnyToken reports whether the host still has a token from CreateToken or WriteToken.
func (n *Instance) HasAnyToken(ctx context.Context) (bool, error) {
	return n.hasTokenIn(ctx, TokenPath, n.createdTokens())
}

func (n *Instance) hasTokenIn(ctx context.Context, files ...string) (bool, error) {
	for _, file := range files {
		data, err := n.Conn.ReadFile(ctx, file)
		if err == nil && string(data) != UsedToken {
			return true, nil
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, fmt.Errorf("looking for a join token: %w", err)
		}
	}
	return false, nil
}

// ClearToken overwrites the token on the host, if there's one.
func (n *Instance) ClearToken(ctx context.Context) error {
	if _, err := n.Conn.ReadFile(ctx, TokenPath); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := n.Conn.WriteFile(ctx, TokenPath, []byte(UsedToken), 0o600); err != nil {
		return fmt.Errorf("overwriting the join token: %w", err)
	}
	return nil
}

// tokenPattern matches the bootstrap token, "id.secret", in the join token's kubeconfig
// (https://kubernetes.io/docs/reference/access-authn-authz/bootstrap-tokens/).
var tokenPattern = regexp.MustCompile(`(?m)^\s*token:\s*"?([a-z0-9]{6})\.([a-z0-9]{16})"?\s*$`)

// For returns the same token for hosts that join through another server, such as "https://10.10.0.2:9443".
func (t Token) For(server string) (Token, error) {
	kubeconfig, err := unpack(*t.encoded)
	if err != nil {
		return Token{}, err
	}
	var b bytes.Buffer
	zip := gzip.NewWriter(&b)
	_, err = zip.Write(withServer(kubeconfig, server))
	encoded := ""
	if err = errors.Join(err, zip.Close()); err == nil {
		encoded = base64.StdEncoding.EncodeToString(b.Bytes())
	}
	return Token{encoded: &encoded, id: t.id}, err
}

// maxTokenSize limits the size of an unpacked token. A real one has about 2 kB.
const maxTokenSize = 1 << 20

// unpack returns the kubeconfig in a token, which is compressed with gzip and encoded with base64.
func unpack(encoded string) ([]byte, error) {
	packed, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return nil, errors.New("reading the token: it isn't valid base64")
	}
	unzip, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, fmt.Errorf("reading the token: %w", err)
	}
	kubeconfig, err := io.ReadAll(io.LimitReader(unzip, maxTokenSize))
	if err != nil {
		return nil, fmt.Errorf("reading the token: %w", err)
	}
	return kubeconfig, nil
}

func parseToken(encoded string) (Token, error) {
	kubeconfig, err := unpack(encoded)
	if err != nil {
		return Token{}, err
	}
	match := tokenPattern.FindSubmatch(kubeconfig)
	if match == nil {
		return Token{}, errors.New("reading the token: it contains no bootstrap token")
	}
	return Token{encoded: &encoded, id: string(match[1])}, nil
}
