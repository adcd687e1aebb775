// For test_failed_commit.py.
package main

import (
	"bufio"
	"database/sql"
	"fmt"
	"os"

	_ "github.com/mattn/go-sqlite3"
)

func main() {
	db, _ := sql.Open("sqlite3", "app.db?_busy_timeout=30000")
	db.SetMaxOpenConns(1)
	var tx *sql.Tx
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var err error
		switch line := lines.Text(); {
		case line == "begin":
			tx, err = db.Begin()
		case tx == nil:
			_, err = db.Exec(line)
		case line == "commit":
			err = tx.Commit()
		case line == "rollback":
			err, tx = tx.Rollback(), nil
		default:
			_, err = tx.Exec(line)
		}
		if err != nil {
			fmt.Println("error:", err)
		} else {
			fmt.Println("ok")
		}
	}
}
