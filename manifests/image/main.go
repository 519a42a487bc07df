// Command image creates an OCI archive with one static binary for several architectures. It doesn't need a registry or
// a container engine. The same binaries always result in the same archive.
package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
)

func main() {
	output := flag.String("o", "", "`file` to write")
	name := flag.String("name", "", "`name` of the image, including its tag")
	flag.Usage = func() {
		fmt.Fprintln(flag.CommandLine.Output(), "usage: image -o FILE -name NAME:TAG OS/ARCH=BINARY...")
		flag.PrintDefaults()
	}
	flag.Parse()
	if err := run(*output, *name, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

func run(output, name string, arguments []string) error {
	if output == "" || name == "" || len(arguments) == 0 {
		return errors.New("missing arguments: set -o and -name, and add a binary for each architecture")
	}
	var binaries []binary
	for _, argument := range arguments {
		platform, path, _ := strings.Cut(argument, "=")
		system, architecture, ok := strings.Cut(platform, "/")
		if !ok || path == "" {
			return fmt.Errorf("%q isn't in the format OS/ARCH=BINARY", argument)
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		binaries = append(binaries, binary{system, architecture, content})
	}
	var archive bytes.Buffer
	if err := write(&archive, name, binaries); err != nil {
		return err
	}
	return os.WriteFile(output, archive.Bytes(), 0o644)
}

// binary is the image's only file, for one architecture.
type binary struct {
	system, architecture string
	content              []byte
}

// The binary's path in the image, and the user that runs it.
const (
	entrypoint = "/ha-syncer"
	nonroot    = "65532:65532"
)

const (
	indexType    = "application/vnd.oci.image.index.v1+json"
	manifestType = "application/vnd.oci.image.manifest.v1+json"
	configType   = "application/vnd.oci.image.config.v1+json"
	layerType    = "application/vnd.oci.image.layer.v1.tar+gzip"
)

// descriptor, manifest, index and config are defined in the OCI image specification.
type descriptor struct {
	MediaType   string            `json:"mediaType"`
	Digest      string            `json:"digest"`
	Size        int               `json:"size"`
	Platform    *platform         `json:"platform,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

type platform struct {
	Architecture string `json:"architecture"`
	OS           string `json:"os"`
}

type manifest struct {
	SchemaVersion int          `json:"schemaVersion"`
	MediaType     string       `json:"mediaType"`
	Config        descriptor   `json:"config"`
	Layers        []descriptor `json:"layers"`
}

type index struct {
	SchemaVersion int          `json:"schemaVersion"`
	MediaType     string       `json:"mediaType"`
	Manifests     []descriptor `json:"manifests"`
}

type config struct {
	platform
	Config struct {
		User       string
		Entrypoint []string
	} `json:"config"`
	RootFS struct {
		Type    string   `json:"type"`
		DiffIDs []string `json:"diff_ids"`
	} `json:"rootfs"`
}

// layout adds the files of an OCI layout to an archive.
type layout struct{ tar *tar.Writer }

func (l *layout) file(name string, mode int64, content []byte) error {
	if err := l.tar.WriteHeader(&tar.Header{Name: name, Mode: mode, Size: int64(len(content))}); err != nil {
		return err
	}
	_, err := l.tar.Write(content)
	return err
}

func (l *layout) blob(mediaType string, content []byte) (descriptor, error) {
	sum := digest(content)
	return descriptor{MediaType: mediaType, Digest: "sha256:" + sum, Size: len(content)},
		l.file("blobs/sha256/"+sum, 0o644, content)
}

func (l *layout) blobOf(mediaType string, value any) (descriptor, error) {
	content, err := json.Marshal(value)
	if err != nil {
		return descriptor{}, err
	}
	return l.blob(mediaType, content)
}

func digest(content []byte) string {
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:])
}

// write creates the archive. It contains one image, which is an index with a manifest for each architecture.
func write(w io.Writer, name string, binaries []binary) error {
	l := &layout{tar: tar.NewWriter(w)}
	if err := l.file("oci-layout", 0o644, []byte(`{"imageLayoutVersion":"1.0.0"}`)); err != nil {
		return err
	}
	all := index{SchemaVersion: 2, MediaType: indexType}
	for _, b := range binaries {
		d, err := l.image(b)
		if err != nil {
			return err
		}
		all.Manifests = append(all.Manifests, d)
	}
	image, err := l.blobOf(indexType, all)
	if err != nil {
		return err
	}
	// containerd reads the name from the first annotation, and other programs from the second.
	image.Annotations = map[string]string{"io.containerd.image.name": withRegistry(name),
		"org.opencontainers.image.ref.name": name}
	top, err := json.Marshal(index{SchemaVersion: 2, MediaType: indexType, Manifests: []descriptor{image}})
	if err != nil {
		return err
	}
	return errors.Join(l.file("index.json", 0o644, top), l.tar.Close())
}

// withRegistry adds Docker Hub to the image's name if it has no registry. The first part of the name is a registry if
// it contains a dot or a port, or if it's localhost (see github.com/distribution/reference).
func withRegistry(name string) string {
	host, _, found := strings.Cut(name, "/")
	if found && (strings.ContainsAny(host, ".:") || host == "localhost") {
		return name
	}
	return "docker.io/" + name
}

// image adds the image for one architecture.
func (l *layout) image(b binary) (descriptor, error) {
	plain, packed, err := layer(b.content)
	if err != nil {
		return descriptor{}, err
	}
	files, err := l.blob(layerType, packed)
	if err != nil {
		return descriptor{}, err
	}
	c := config{platform: platform{Architecture: b.architecture, OS: b.system}}
	c.Config.User, c.Config.Entrypoint = nonroot, []string{entrypoint}
	c.RootFS.Type, c.RootFS.DiffIDs = "layers", []string{"sha256:" + digest(plain)}
	about, err := l.blobOf(configType, c)
	if err != nil {
		return descriptor{}, err
	}
	d, err := l.blobOf(manifestType, manifest{SchemaVersion: 2, MediaType: manifestType, Config: about,
		Layers: []descriptor{files}})
	d.Platform = &c.platform
	return d, err
}

// layer creates the image's file system, which has one file.
func layer(content []byte) (plain, packed []byte, err error) {
	var archive, compressed bytes.Buffer
	l := &layout{tar: tar.NewWriter(&archive)}
	if err := errors.Join(l.file(strings.TrimPrefix(entrypoint, "/"), 0o755, content), l.tar.Close()); err != nil {
		return nil, nil, err
	}
	zipper := gzip.NewWriter(&compressed)
	_, err = zipper.Write(archive.Bytes())
	err = errors.Join(err, zipper.Close()) // completes the output
	return archive.Bytes(), compressed.Bytes(), err
}
