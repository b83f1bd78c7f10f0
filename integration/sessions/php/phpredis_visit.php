<?php

// One request that counts a visit in a shared session. The test passes the phpredis settings on the
// command line, and closes standard input to start all requests at once.

declare(strict_types=1);

fwrite(STDOUT, "\n"); // unlike echo, this does not send the headers
fgets(STDIN);

session_id('shared');
session_start();
$_SESSION['visits'] = ($_SESSION['visits'] ?? 0) + 1;
session_write_close();
