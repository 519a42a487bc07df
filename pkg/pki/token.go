package pki

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
)

// TokenKey is the key that signs the tokens of service accounts.
type TokenKey struct {
	key    *rsa.PrivateKey
	public []byte // in DER
}

// ParseTokenKey returns an error unless it's an RSA key, as k0s creates it.
func ParseTokenKey(text []byte) (TokenKey, error) {
	signer, err := parseKey(text)
	if err != nil {
		return TokenKey{}, err
	}
	key, isRSA := signer.(*rsa.PrivateKey)
	if !isRSA {
		return TokenKey{}, errors.New("it isn't an RSA key")
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	return TokenKey{key, public}, err
}

// Public returns the public key.
func (k TokenKey) Public() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: k.public})
}

// ID returns the name that tokens have for the key (Kubernetes v1.36.3, pkg/serviceaccount/jwt.go).
func (k TokenKey) ID() string {
	sum := sha256.Sum256(k.public)
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// Sign returns a token with the same claims as another one, but with this key's signature.
func (k TokenKey) Sign(token string) (string, error) {
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		return "", errors.New("signing a token: it isn't a JSON Web Token")
	}
	encode := base64.RawURLEncoding.EncodeToString
	signed := encode(fmt.Appendf(nil, `{"alg":"RS256","kid":%q}`, k.ID())) + "." + parts[1]
	sum := sha256.Sum256([]byte(signed))
	signature, err := rsa.SignPKCS1v15(rand.Reader, k.key, crypto.SHA256, sum[:])
	return signed + "." + encode(signature), err
}

// KeyIDOf returns the ID of the key that has signed a token. It's empty if the token doesn't say.
func KeyIDOf(token string) string {
	encoded, _, _ := strings.Cut(token, ".")
	var header struct{ Kid string }
	if text, err := base64.RawURLEncoding.DecodeString(encoded); err != nil || json.Unmarshal(text, &header) != nil {
		return ""
	}
	return header.Kid
}
