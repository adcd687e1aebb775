<?php // For test_failed_commit.py: obey.php DRIVER, where that is pdo or sqlite3.
if ($argv[1] === 'pdo') {
    $db = new PDO('sqlite:app.db', options: [PDO::ATTR_TIMEOUT => 30]);
    $calls = ['begin' => 'beginTransaction', 'commit' => 'commit', 'rollback' => 'rollBack'];
} else {
    $db = new SQLite3('app.db');
    $db->enableExceptions(true);
    $db->busyTimeout(30000);
    $calls = [];
}
while ($line = trim(fgets(STDIN))) {
    try {
        isset($calls[$line]) ? $db->{$calls[$line]}() : $db->exec($line);
        echo "ok\n";
    } catch (Exception $error) {
        echo 'error: ', $error->getMessage(), "\n";
    }
}
