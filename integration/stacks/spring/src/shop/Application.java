package shop;

import jakarta.servlet.Filter;
import jakarta.servlet.http.HttpServletResponse;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.web.servlet.FilterRegistrationBean;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.context.annotation.Bean;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.Ordered;
import org.springframework.http.HttpStatus;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.core.userdetails.User;
import org.springframework.security.core.userdetails.UserDetailsService;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.authentication.HttpStatusEntryPoint;

/**
 * A web application with Spring Security and Spring Session. It has no code for Redis, which Spring
 * Boot configures from properties.
 */
@SpringBootApplication
@EnableCaching
public class Application {
    public static void main(String[] args) {
        SpringApplication.run(Application.class, args);
    }

    @Bean
    UserDetailsService users() {
        return name -> User.withUsername(name).password("{noop}secret").roles("USER").build();
    }

    @Bean
    SecurityFilterChain security(HttpSecurity http) throws Exception {
        http.csrf(csrf -> csrf.disable());
        http.authorizeHttpRequests(requests -> requests.anyRequest().authenticated());
        http.exceptionHandling(errors -> errors.authenticationEntryPoint(
                new HttpStatusEntryPoint(HttpStatus.UNAUTHORIZED)));

        http.formLogin(form -> form
                .loginProcessingUrl("/*login")
                .usernameParameter("user")
                .successHandler((request, response, user) -> {
                    if (request.getRequestURI().equals("/slow-login")) {
                        Pages.work();
                    }
                    response.getWriter().print("{\"user\": \"" + user.getName() + "\"}");
                }));
        http.logout(logout -> logout.logoutSuccessHandler(
                (request, response, user) -> response.getWriter().print("{}")));
        return http.build();
    }

    /** Reports why a request failed. The standard error page cannot, because it needs a session. */
    @Bean
    FilterRegistrationBean<Filter> errorReporter() {
        var registration = new FilterRegistrationBean<Filter>((request, response, chain) -> {
            try {
                chain.doFilter(request, response);
            } catch (Exception e) {
                if (response.isCommitted()) {
                    throw e;
                }
                response.reset();
                ((HttpServletResponse) response).setStatus(500);
                response.getWriter().print(NestedExceptionUtils.getMostSpecificCause(e));
            }
        });
        registration.setOrder(Ordered.HIGHEST_PRECEDENCE);
        return registration;
    }
}
