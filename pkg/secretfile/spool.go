package secretfile

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"fmt"
	"io"
	"math"
	"os"
)

// Spool keeps a stream that's too large for memory, so that it can be read several times. It's in a temporary file,
// encrypted with a key that only this process knows.
type Spool struct {
	file  *os.File
	block cipher.Block
}

// NewSpool stores what the function write writes. The caller closes the result.
func NewSpool(write func(io.Writer) error) (*Spool, error) {
	key := make([]byte, 32)
	_, _ = rand.Read(key)          // it never returns an error
	block, _ := aes.NewCipher(key) // the size is valid
	file, err := os.CreateTemp("", "kubectl-ha-")
	if err != nil {
		return nil, fmt.Errorf("creating a temporary file: %w: set $TMPDIR to another folder", err)
	}
	_ = os.Remove(file.Name()) // so that it also disappears if the process is killed; Windows doesn't allow that
	s := &Spool{file: file, block: block}
	if err := write(cipher.StreamWriter{S: s.stream(), W: file}); err != nil {
		_ = s.Close() // the first error is the cause
		return nil, err
	}
	return s, nil
}

// stream can always begin at zero, because the key only encrypts one text.
func (s *Spool) stream() cipher.Stream { return cipher.NewCTR(s.block, make([]byte, aes.BlockSize)) }

// Reader returns a reader that starts at the beginning.
func (s *Spool) Reader() io.Reader {
	return cipher.StreamReader{S: s.stream(), R: io.NewSectionReader(s.file, 0, math.MaxInt64)}
}

// Close deletes the file.
func (s *Spool) Close() error {
	_ = s.file.Close() // its content is no longer needed
	return removeIfExists(s.file.Name())
}
