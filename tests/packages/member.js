// usage: node member.js DRIVER PATH BIND [JOIN ...]. See Program in language_support.py.
const dust = require('sqlite-dust');

const [driver, path, bind, ...join] = process.argv.slice(2);
const db = driver === 'node:sqlite'
  ? new (require(driver).DatabaseSync)(path, { allowExtension: true })
  : new (require(driver))(path);
dust.load(db);
db.exec('PRAGMA busy_timeout = 30000');

if (db.prepare('SELECT dust_status() AS status').get().status === null) {
  if (join.length === 0) {
    db.prepare('SELECT dust_start(?)').get(bind);
  } else {
    db.prepare('SELECT dust_join(?, ?)').get(bind, join.join());
  }
}

require('node:readline').createInterface({ input: process.stdin }).on('line', (sql) => {
  if (sql.startsWith('SELECT')) {
    console.log(JSON.stringify(db.prepare(sql).all().map(Object.values)));
  } else {
    db.exec(sql);
    console.log('[]');
  }
});
