import java.io.IOException;
import java.io.ObjectOutputStream;
import java.io.Serializable;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.Comparator;
import java.util.Set;
import java.util.TreeSet;

/**
 * Serializes the security context of user 42 after a form login to standard output. The classes
 * have the same fields, inheritance and collection types as those of Spring Security.
 */
public class SecurityContext implements Serializable {
    private static final long serialVersionUID = 1;

    PasswordToken authentication = new PasswordToken();

    static class Authority implements Serializable {
        private static final long serialVersionUID = 1;

        String role = "ROLE_USER";
    }

    static class ByRole implements Comparator<Authority>, Serializable {
        private static final long serialVersionUID = 1;

        @Override
        public int compare(Authority a, Authority b) {
            return a.role.compareTo(b.role);
        }
    }

    static class Details implements Serializable {
        private static final long serialVersionUID = 1;

        String remoteAddress = "192.0.2.1";
        String sessionId = "00000000-0000-4000-8000-000000000000";
    }

    static class User implements Serializable {
        private static final long serialVersionUID = 1;

        boolean accountNonExpired = true, accountNonLocked = true, credentialsNonExpired = true, enabled = true;
        Set<Authority> authorities;
        String password; // erased after the login
        String username = "42";
    }

    abstract static class Token implements Serializable {
        private static final long serialVersionUID = 1;

        boolean authenticated = true;
        Collection<Authority> authorities;
        Object details = new Details();
    }

    static class PasswordToken extends Token {
        private static final long serialVersionUID = 1;

        Object credentials; // erased after the login
        Object principal;

        PasswordToken() {
            Set<Authority> roles = new TreeSet<>(new ByRole());
            roles.add(new Authority());
            User user = new User();
            user.authorities = Collections.unmodifiableSet(roles);
            authorities = Collections.unmodifiableList(new ArrayList<>(roles));
            principal = user;
        }
    }

    public static void main(String[] args) throws IOException {
        try (ObjectOutputStream out = new ObjectOutputStream(System.out)) {
            out.writeObject(new SecurityContext());
        }
    }
}
