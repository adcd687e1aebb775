# For test_failed_commit.py: obey.pl, with the argument begin_work or autocommit_off.
use strict;
use warnings;
use DBI;

my $db = DBI->connect('dbi:SQLite:dbname=app.db', '', '', { RaiseError => 1, PrintError => 0 });
my %calls = (
    begin    => sub { $ARGV[0] eq 'begin_work' ? $db->begin_work : ($db->{AutoCommit} = 0) },
    commit   => sub { $db->commit },
    rollback => sub { $db->rollback },
);
local $SIG{__WARN__} = sub { die "warning: @_" };
$| = 1;
while (my $line = <STDIN>) {
    chomp $line;
    print eval { $calls{$line} ? $calls{$line}->() : $db->do($line); 1 } ? "ok\n" : "error: $@";
}
