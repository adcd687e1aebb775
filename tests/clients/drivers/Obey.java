// For test_failed_commit.py.
import java.sql.*;
import java.util.Scanner;

public class Obey {
    public static void main(String[] args) throws SQLException {
        Connection db = DriverManager.getConnection("jdbc:sqlite:app.db?enable_load_extension=true&busy_timeout=30000");
        db.createStatement().executeQuery("SELECT load_extension('libdust')").close();
        for (Scanner lines = new Scanner(System.in); lines.hasNextLine();) {
            try (Statement statement = db.createStatement()) {
                String line = lines.nextLine();
                switch (line) {
                    case "begin" -> db.setAutoCommit(false);
                    case "commit" -> db.commit();
                    case "rollback" -> db.rollback();
                    default -> statement.execute(line);
                }
                System.out.println("ok");
            } catch (SQLException error) {
                System.out.println("error: " + error.getMessage());
            }
        }
    }
}
