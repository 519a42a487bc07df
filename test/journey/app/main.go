// Command app is the journey's application. It appends the body of a POST to a file on its volume, and responds with that file.
package main

import (
	"errors"
	"io"
	"log"
	"net/http"
	"os"
)

const notes = "/data/notes"

func main() {
	http.HandleFunc("GET /", func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, notes) })
	http.HandleFunc("POST /", func(w http.ResponseWriter, r *http.Request) {
		if err := add(r.Body); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	log.Fatal(http.ListenAndServe(":8080", nil))
}

func add(note io.Reader) error {
	f, err := os.OpenFile(notes, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, note)
	return errors.Join(err, f.Sync(), f.Close())
}
